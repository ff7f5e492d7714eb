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
func Run(ctx context.Context, db *client.DB, o tpcc.Options) (*tpcc.Report, error) {
	status, err := db.Status(ctx)
	if err != nil {
		return nil, err
	}
	s, err := open(ctx, db, &o)
	if err != nil {
		return nil, err
	}
	report, err := tpcc.Run(ctx, s, o)
	if err == nil {
		report.Version = status.Version
	}
	return report, err
}

// store implements tpcc.Store.
type store struct {
	db     *client.DB
	tables map[string]*client.Keyspace
}

func open(ctx context.Context, db *client.DB, o *tpcc.Options) (*store, error) {
	s := &store{db: db, tables: make(map[string]*client.Keyspace)}
	if err := s.prepareProcedures(ctx, o); err != nil {
		return nil, err
	}
	var creating errgroup.Group
	for _, name := range app.Keyspaces {
		s.tables[name] = db.Keyspace(name)
		creating.Go(func() error {
			err := db.CreateKeyspace(ctx, name, client.KeyspaceOptions{})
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
	return s, locusload.Spread(ctx, db, app.Districts, 1, nil)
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
		if closed := w.Close(); err == nil {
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
		response, err = s.call(ctx, form, r)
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
	if errors.As(err, new(*client.ConflictError)) {
		return nil, &load.Error{Kind: load.KindConflict, Cause: err}
	}
	return response, locusload.Classify(err)
}
