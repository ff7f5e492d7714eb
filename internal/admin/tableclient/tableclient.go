// Package tableclient does for tables what needs a client: it manages their keyspaces, and runs their transactions.
package tableclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// partitionRule makes a group of each partition.
var partitionRule = client.GroupRule{Elements: 1}

// Runner returns a tables.Runner that uses db.
func Runner(db *client.DB) tables.Runner {
	return tables.Runner{
		Transact: func(ctx context.Context, f func(txn.Tx) error) error {
			_, err := db.Transact(ctx, func(tx *client.Tx) error { return f(tx.Portable()) })
			return err
		},
		View: func(ctx context.Context, f func(txn.Reader) error) error {
			return db.ViewAvailable(ctx, func(tx *client.ReadTx) error { return f(tx.Portable()) })
		},
	}
}

// ReadAt runs f on the data as of a timestamp, or on a fresh snapshot if that is 0.
func ReadAt(ctx context.Context, db *client.DB, at client.Timestamp, f func(txn.Reader) error) error {
	if at == 0 {
		return Runner(db).View(ctx, f)
	}
	snapshot, err := db.Snapshot(ctx, client.AtTimestamp(at))
	if err != nil {
		return err
	}
	return snapshot.View(ctx, func(tx *client.ReadTx) error { return f(tx.Portable()) })
}

// Fresh returns a timestamp at which all pages of a query can be read. Like DB.View, it waits a second for the whole
// cluster. After that, it needs only the ranges of the query.
func Fresh(ctx context.Context, db *client.DB, t *tables.Table, q tables.Query) (client.Timestamp, error) {
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	at, err := db.View(brief, func(*client.ReadTx) error { return nil })
	if err == nil {
		return at, nil
	}
	err = t.Spans(Reader(ctx, db), q, func(keyspace string, s txn.Span) error {
		ks := db.Keyspace(keyspace)
		fresh, err := ks.Fresh(ctx, ks.Span(s.Start, s.End))
		at = max(at, fresh)
		return err
	})
	return at, err
}

// Create creates a table and its keyspaces, and is safe to repeat. If the table exists, Create changes neither its
// indexes nor its settings, and only compares them with s as tables.Table.Create does.
func Create(ctx context.Context, db *client.DB, t *tables.Table, s tables.Spec) error {
	if err := t.Validate(s); err != nil {
		return err
	}
	found, err := lookUp(ctx, db, t)
	if err != nil {
		return err
	}
	_, err = stored(ctx, db, t)
	exists := err == nil
	if !exists && !errors.Is(err, tables.ErrNotCreated) {
		return err
	}
	if err := t.ValidateNew(s.Fields()); err != nil && !exists {
		return err
	}
	protect := s.Protected
	if exists && found[1] != nil {
		protect = found[1].Protected // for a first keyspace that an interrupted Drop has removed
	} else if protect {
		if err := checkEmpty(ctx, db, t, found); err != nil {
			return err
		}
	}
	// The longer name comes first, so that nothing is created if it is too long.
	for i, name := range slices.Backward(t.Keyspaces()) {
		o := client.KeyspaceOptions{Protected: protect}
		if i == 0 && t.Partitioned() {
			o.Group = partitionRule
		}
		var err error
		if found[i] == nil {
			err = db.CreateKeyspace(ctx, name, o)
		} else if protect && !exists && !found[i].Protected {
			err = db.AlterKeyspace(ctx, name, client.KeyspaceChange{Protected: new(true)})
		}
		if errors.As(err, new(*client.KeyspaceExistsError)) { // a concurrent call has created it
			return Create(ctx, db, t, s)
		} else if err != nil {
			return fmt.Errorf("table: creating the keyspace %s: %w", name, err)
		}
	}
	return Runner(db).Transact(ctx, func(tx txn.Tx) error { return t.Create(tx, s) })
}

// Define is Create, but also adds the indexes of s that an existing table lacks, or has not finished. It refuses other
// settings than those of the table, because changing them affects its writers. It leaves the layout and the required
// fields of an existing table as they are.
// It returns the warnings about the indexes that it has added.
func Define(ctx context.Context, db *client.DB, run tables.Runner, t *tables.Table, s tables.Spec) (warnings []string, _ error) {
	before, _ := stored(ctx, db, t) // Create reports the errors
	if err := Create(ctx, db, t, s); err != nil {
		return nil, err
	}
	has, err := Describe(ctx, db, t)
	if err != nil {
		return nil, err
	}
	if has.Protected != s.Protected || has.TTL != s.TTL && s.TTL != "" {
		return nil, t.Errorf(tables.ErrMismatch, "it exists with other settings (protected: %t, ttl: %q); protect or alter it first", has.Protected, has.TTL)
	}
	for _, x := range notReady(has, s.Indexes) {
		err = cmp.Or(err, t.AddIndex(ctx, run, x)) // also after a failure, because an unfinished index can refuse writes
	}
	if err != nil {
		return nil, err
	}
	return t.Warnings(ctx, run, s.Key, notReady(before, s.Indexes)...)
}

// Declare is Define, but also adds the required fields of s, and refuses to take a table with partitions for a colocated one.
func Declare(ctx context.Context, db *client.DB, run tables.Runner, t *tables.Table, s tables.Spec) (warnings []string, _ error) {
	before, err := stored(ctx, db, t)
	if err == nil && s.Colocated && !before.Colocated {
		return nil, t.Errorf(tables.ErrMismatch, "it exists, and is not colocated")
	}
	if err == nil && s.Schema != nil && !slices.Equal(s.Schema, before.Schema) {
		return nil, t.Errorf(tables.ErrMismatch, "it exists with other fields, which only the deploy of an app changes")
	}
	if warnings, err = Define(ctx, db, run, t, s); err != nil || len(s.Required) == 0 {
		return warnings, err
	}
	return warnings, t.Require(ctx, run, slices.Concat(before.Required, s.Required))
}

// notReady returns those of the indexes that a definition lacks or has not finished.
func notReady(s tables.Spec, indexes []tables.Index) []tables.Index {
	return slices.DeleteFunc(slices.Clone(indexes), func(x tables.Index) bool {
		return slices.ContainsFunc(s.Indexes, func(y tables.Index) bool { return y.Name == x.Name && y.State == tables.Ready })
	})
}

// lookUp returns the keyspaces of a table, with nil for a missing one, unless they cannot hold such a table. Looking before
// creating lets users who may not create keyspaces open an existing table.
func lookUp(ctx context.Context, db *client.DB, t *tables.Table) (found [2]*client.KeyspaceInfo, _ error) {
	for i, name := range t.Keyspaces() {
		info, err := db.Keyspace(name).Info(ctx)
		switch partitions := info.Group == partitionRule; {
		case errors.As(err, new(*client.KeyspaceNotFoundError)):
			continue
		case errors.As(err, new(*client.DeniedError)) && i == 1 && found[0] != nil && t.Partitioned():
			info = client.KeyspaceInfo{Name: name, Protected: true} // a tenant needs no grant on it
		case err != nil:
			return found, err
		case info.Partition != client.PartitionRange:
			return found, t.Errorf(tables.ErrInvalid, "the keyspace %s is partitioned by hash, but a table needs its keys in order", name)
		case i == 0 && partitions && !t.Partitioned():
			return found, t.Errorf(tables.ErrInvalid, "the keyspace %s is for partitioned tables, whose names are %s:TABLE", name, name)
		case i == 0 && !partitions && t.Partitioned():
			return found, t.Errorf(tables.ErrInvalid, "the keyspace %s exists, and was not created for partitioned tables", name)
		}
		found[i] = &info
	}
	return found, nil
}

// checkEmpty keeps a new table from protecting a keyspace that other programs are using, and partitioned tables from
// getting a new second keyspace, in which their global indexes would be empty.
func checkEmpty(ctx context.Context, db *client.DB, t *tables.Table, found [2]*client.KeyspaceInfo) error {
	for _, info := range found {
		if info == nil || info.Protected && (found[1] != nil || !t.Partitioned()) {
			continue
		}
		ks := db.Keyspace(info.Name)
		for _, err := range ks.Scan(ctx, ks.All(), client.Limit(1)) {
			switch {
			case err != nil:
				return err
			case info.Protected:
				return t.Errorf(tables.ErrInvalid, "the keyspace %s is missing; restore it, or finish with locus table drop '%s:*'", t.Keyspaces()[1], info.Name)
			case t.Partitioned():
				return t.Errorf(tables.ErrInvalid, "the keyspace %s has records, and is not protected", info.Name)
			}
			return t.Errorf(tables.ErrInvalid, "the keyspace %s has records; to make a table of them, create it with "+
				"locus table create --unprotected, repair it, add its indexes, and then protect it", info.Name)
		}
	}
	return nil
}

// read runs a few reads. Unlike DB.View, a transaction contacts only the ranges of their keys.
func read(ctx context.Context, db *client.DB, f func(txn.Tx) error) error {
	return Runner(db).Transact(idempotency.Without(ctx), f)
}

// Describe returns the definition of a table, or an error that wraps tables.ErrNotCreated. The table counts as
// protected only if its keyspaces are too, which they are not after a restore from the backup of a released program.
func Describe(ctx context.Context, db *client.DB, t *tables.Table) (tables.Spec, error) {
	s, err := stored(ctx, db, t)
	if err != nil || !s.Protected {
		return s, err
	}
	found, err := lookUp(ctx, db, t)
	s.Protected = found[0] != nil && found[0].Protected && found[1] != nil && found[1].Protected
	return s, err
}

// stored is Describe without a look at the keyspaces.
func stored(ctx context.Context, db *client.DB, t *tables.Table) (s tables.Spec, err error) {
	err = read(ctx, db, func(r txn.Tx) error {
		s, err = t.Describe(r)
		return err
	})
	return s, Explain(t, err)
}

// IfDropped says how to bring back a keyspace or a table that was dropped. A partitioned table is not restored, because that
// would also take back the other tables of its keyspace.
func IfDropped(name string) string {
	if strings.Contains(name, ":") {
		return "if it was dropped, create it again and then rewind it"
	}
	return fmt.Sprintf(`if it was dropped, "locus restore REPO --at TIME -k %s" brings it back`, name)
}

// Explain turns the error about a missing keyspace of a table into one that also wraps tables.ErrNotCreated. It returns
// other errors unchanged.
func Explain(t *tables.Table, err error) error {
	if e, ok := errors.AsType[*client.KeyspaceNotFoundError](err); ok && slices.Contains(t.Keyspaces(), e.Name) && !errors.Is(err, tables.ErrNotCreated) {
		return t.Errorf(tables.ErrNotCreated, "%w", err)
	}
	return err
}

// Described is a table in a list. Its Spec is empty while it is being dropped.
type Described struct {
	Name string `json:"name"`
	tables.Spec
}

// List returns the tables whose definitions the user may read, in the order of their keyspaces. With a limit above 0, it
// may stop once it has more than that.
func List(ctx context.Context, db *client.DB, limit int) (all []Described, _ error) {
	keyspaces, err := db.Keyspaces(ctx)
	if err != nil {
		return nil, err
	}
	unprotected := make(map[string]bool)
	for _, k := range keyspaces {
		unprotected[k.Name] = !k.Protected
	}
	for _, k := range keyspaces {
		name, ofIndexes := strings.CutSuffix(k.Name, tables.IndexSuffix)
		plain, err := tables.Open(name)
		if err != nil || !ofIndexes && k.Group != partitionRule {
			continue
		}
		var found []Described
		err = read(ctx, db, func(r txn.Tx) (err error) {
			found = nil
			listed := []tables.Listed{{Table: plain}}
			if !ofIndexes {
				if listed, err = tables.PartitionedTables(r, name); err != nil {
					return err
				}
			}
			for _, t := range listed {
				switch s, err := t.Describe(r); {
				case err == nil, errors.Is(err, tables.ErrNotCreated) && !ofIndexes:
					s.Protected = s.Protected && !unprotected[t.Keyspaces()[0]] && !unprotected[t.Keyspaces()[1]]
					found = append(found, Described{t.Name(), s})
				case !errors.Is(err, tables.ErrNotCreated) && !errors.Is(err, tables.ErrMismatch):
					return err
				}
			}
			return nil
		})
		if err != nil && !errors.As(err, new(*client.DeniedError)) && !errors.As(err, new(*client.KeyspaceNotFoundError)) {
			return nil, err
		}
		if all = append(all, found...); limit > 0 && len(all) > limit {
			break
		}
	}
	return all, nil
}
