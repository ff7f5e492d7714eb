// Package locustpcc runs the TPC-C benchmark on Locus, in all forms, through the Go client.
package locustpcc

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
)

// Run creates the keyspaces and procedures that are missing, and runs the benchmark. It leaves them in the cluster.
// The forms on warehouse groups have data of their own, which is loaded, measured and checked after that of the others.
func Run(ctx context.Context, db *client.DB, o tpcc.Options) (*tpcc.Report, error) {
	status, err := db.Status(ctx)
	if err != nil {
		return nil, err
	}
	if err := o.Validate(); err != nil {
		return nil, err
	}
	all := &tpcc.Report{Version: status.Version}
	for _, o.Rows = range Layouts(o.Rows) {
		s, err := Open(ctx, db, o)
		if err != nil {
			return nil, err
		}
		report, err := tpcc.Run(ctx, s, o)
		if err != nil {
			return nil, err
		}
		all.Results, all.Violations = append(all.Results, report.Results...), append(all.Violations, report.Violations...)
	}
	return all, nil
}

// Layouts divides rows by the data that they use: first a keyspace for each table, then warehouse groups. It leaves out a
// layout without rows, unless there are no rows at all.
func Layouts(rows tpcc.Rows) []tpcc.Rows {
	var inTables, inGroups tpcc.Rows
	for _, row := range rows {
		if row.Form.InGroups() {
			inGroups = append(inGroups, row)
		} else {
			inTables = append(inTables, row)
		}
	}
	if inTables == nil || inGroups == nil {
		return []tpcc.Rows{rows}
	}
	return []tpcc.Rows{inTables, inGroups}
}

// Open creates the missing keyspaces and procedures for the rows of one of the Layouts, and returns their store.
func Open(ctx context.Context, db *client.DB, o tpcc.Options) (tpcc.Store, error) {
	if err := prepareProcedures(ctx, db, &o); err != nil {
		return nil, err
	}
	if len(o.Rows) > 0 && o.Rows[0].Form.InGroups() {
		return openGroups(ctx, db, &o)
	}
	return open(ctx, db, app.Keyspaces, client.KeyspaceOptions{})
}

// store implements tpcc.Store with a keyspace for each table.
type store struct {
	db     *client.DB
	tables map[string]*client.Keyspace
}

// open creates the keyspaces that are missing.
func open(ctx context.Context, db *client.DB, keyspaces []string, o client.KeyspaceOptions) (*store, error) {
	s := &store{db: db, tables: make(map[string]*client.Keyspace)}
	var creating errgroup.Group
	for _, name := range keyspaces {
		s.tables[name] = db.Keyspace(name)
		creating.Go(func() error {
			err := db.CreateKeyspace(ctx, name, o)
			if err != nil && !errors.As(err, new(*client.KeyspaceExistsError)) {
				return fmt.Errorf("creating the keyspace %s: %w", name, err)
			}
			return nil
		})
	}
	if err := creating.Wait(); err != nil {
		return nil, err
	}
	// Spread also waits until the leases of the other keyspaces are balanced.
	return s, locusload.Spread(ctx, db, keyspaces[0], 1, nil)
}

func uses(o *tpcc.Options, form tpcc.Form) bool {
	return slices.ContainsFunc(o.Rows, func(r tpcc.Row) bool { return r.Form == form })
}

func (s *store) Load(ctx context.Context, records iter.Seq2[txn.Key, []byte]) (err error) {
	writers := make(map[string]*client.BulkWriter)
	for name, table := range s.tables {
		writers[name] = table.BulkWriter(ctx, client.BulkOptions{})
	}
	for key, value := range records {
		if err = writers[key.Keyspace].Put(key.Key, value); err != nil {
			break
		}
	}
	for _, w := range writers {
		closed := w.Close()
		if err == nil {
			err = closed
		}
	}
	return err
}

func (s *store) View(ctx context.Context, f func(txn.Reader) error) error {
	_, err := s.db.View(ctx, func(tx *client.ReadTx) error { return f(tx.Portable()) })
	return err
}

func (s *store) Retries() uint64 { return s.db.Stats().Conflicts }

func (s *store) Do(ctx context.Context, form tpcc.Form, r *app.Request) (response *app.Response, err error) {
	switch {
	case form == tpcc.Native || form == tpcc.Guest:
		response, err = s.call(ctx, form, homeOf(r), r)
	case form == tpcc.Hinted && r.Kind.ReadOnly():
		err = s.View(ctx, func(tx txn.Reader) (err error) {
			response, err = r.View(tx)
			return err
		})
	default:
		_, err = s.db.Transact(ctx, func(clientTx *client.Tx) (err error) {
			tx := clientTx.Portable()
			if form != tpcc.Hinted {
				tx = app.WithoutHints(tx)
			}
			response, err = r.Run(tx)
			return err
		})
	}
	return response, classify(err)
}

func classify(err error) error {
	if errors.As(err, new(*client.ConflictError)) {
		return &load.Error{Kind: load.KindConflict, Cause: err}
	}
	return locusload.Classify(err)
}
