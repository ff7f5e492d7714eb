package tables

import (
	"context"
	"slices"

	"github.com/locuskv/locus/txn"
)

// DropIndex makes an index unreadable, releases writers from maintaining it, and deletes its entries in small
// transactions. After an error, call it again to continue. It is not an error if the table does not have the index.
func (t *Table) DropIndex(ctx context.Context, run Runner, name string) error {
	return t.dropIndexIf(ctx, run, name, func(*index) bool { return true })
}

// StopIndex is the quick part of DropIndex, which leaves the entries in place.
func (t *Table) StopIndex(ctx context.Context, run Runner, name string) error {
	_, err := t.stopIndexIf(ctx, run, name, func(*index) bool { return true })
	return err
}

// stopIndexIf returns the index if it is being dropped, and otherwise nil.
func (t *Table) stopIndexIf(ctx context.Context, run Runner, name string, unwanted func(*index) bool) (*index, error) {
	var x *index
	err := run.Transact(ctx, func(tx txn.Tx) error {
		d, err := t.load(tx)
		if err != nil {
			return err
		}
		if x = d.index(name); x != nil && !unwanted(x) {
			x = nil
		}
		if x == nil || x.State == Dropping {
			return nil
		}
		if d.Moving {
			return t.Errorf(ErrMismatch, "%w", ErrMoving)
		}
		next := d.edit()
		next.find(name).State = Dropping
		return t.store(tx, next)
	})
	if err != nil {
		return nil, err
	}
	return x, t.refreshCopies(ctx, run)
}

func (t *Table) dropIndexIf(ctx context.Context, run Runner, name string, unwanted func(*index) bool) error {
	x, err := t.stopIndexIf(ctx, run, name, unwanted)
	if err != nil || x == nil {
		return err
	}
	dropping := func(d *definition) bool {
		y := d.index(name)
		return y != nil && y.id == x.id && y.State == Dropping
	}
	err = t.erase(ctx, run, dropping, []area{x.entries}, func(tx txn.Tx, d *definition) error {
		next := d.edit()
		next.Indexes = slices.DeleteFunc(next.Indexes, func(s storedIndex) bool { return s.ID == x.id })
		next.Opaque = slices.DeleteFunc(next.Opaque, func(field string) bool { return !d.usesBesides(x.id, field) })
		if err := t.store(tx, next); err != nil {
			return err
		}
		keyspace, key := t.backfillKey(x.id)
		return remove(tx, keyspace, key)
	})
	if err != nil || x.ArrayField() < 0 {
		return err
	}
	return t.refreshCopies(ctx, run) // earlier releases refuse a copy that mentions the index
}

// usesBesides reports whether the key, or an index other than that with an ID, has a field.
func (d *definition) usesBesides(id int64, name string) bool {
	is := func(f Field) bool { return f.Name == name }
	return slices.ContainsFunc(d.spec.Key, is) ||
		slices.ContainsFunc(d.indexes, func(x *index) bool { return x.id != id && slices.ContainsFunc(x.Fields, is) })
}

// Drop deletes a partitioned table in small transactions, and leaves the others in its keyspaces. After an error, call
// it again to continue. It is not an error if the table does not exist.
func (t *Table) Drop(ctx context.Context, run Runner) error {
	var d *definition
	err := run.Transact(ctx, func(tx txn.Tx) (err error) {
		if d, err = t.loadAny(tx); err != nil || d == nil || d.Dropping {
			return err
		}
		next := d.edit()
		next.Dropping = true
		return t.store(tx, next)
	})
	if err != nil || d == nil {
		return err
	}
	areas := []area{t.reserved(t.member), t.reserved(entryTag, t.member), t.shared()}
	if !d.Colocated || d.Moving {
		areas = slices.Insert(areas, 0, t.copies, t.spread(), t.entries(true)) // without its copy, a partition has no writers
	}
	return t.erase(ctx, run, func(d *definition) bool { return d.Dropping }, areas, func(tx txn.Tx, _ *definition) error {
		keyspace, key := t.definitionKey()
		return remove(tx, keyspace, key)
	})
}

// erase deletes the keys of areas, and then calls finish. Each of its transactions first checks that the definition is
// still as pending expects. Otherwise another process has finished, and the areas may belong to a successor.
func (t *Table) erase(ctx context.Context, run Runner, pending func(*definition) bool, areas []area, finish func(txn.Tx, *definition) error) error {
	overtaken := false
	step := func(f func(tx txn.Tx, d *definition, limit int) error) error {
		return run.step(ctx, func(tx txn.Tx, limit int) error {
			d, err := t.loadAny(tx)
			if overtaken = d == nil || !pending(d); err != nil || overtaken {
				return err
			}
			return f(tx, d, limit)
		})
	}
	for _, a := range areas {
		for start, next := []byte{}, []byte(nil); start != nil; start = next {
			err := step(func(tx txn.Tx, _ *definition, limit int) (err error) {
				var found []txn.Record
				if !a.local {
					limit *= 4 // the keys are adjacent, and the longest then take 768 KiB, both as reads and as writes
				}
				found, next, err = a.from(tx, start, limit)
				for i := 0; err == nil && i < len(found); i++ {
					err = remove(tx, a.keyspace, found[i].Key)
				}
				return err
			})
			if err != nil || overtaken {
				return err
			}
		}
	}
	return step(func(tx txn.Tx, d *definition, _ int) error { return finish(tx, d) })
}
