package table

import (
	"context"
	"iter"

	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// Runner gives access to a cluster to the operations that need many transactions. tabledb.Runner returns one for a client.
type Runner struct {
	// Transact runs f as one transaction, and runs it again after a conflict.
	Transact func(ctx context.Context, f func(txn.Tx) error) error
	// View runs f once on a fresh snapshot.
	View func(ctx context.Context, f func(txn.Reader) error) error
}

// IndexState is the stage that a stored index has reached.
type IndexState string

// The states of an index.
const (
	Building IndexState = "building" // writers maintain it, but the backfill is not complete
	Ready    IndexState = "ready"    // it can be read
	Dropping IndexState = "dropping" // writers ignore it, and its entries are being deleted
)

// Create stores the definition of a new table, whose keyspaces must exist. Its indexes are ready at once, unless there
// are records already: then each needs AddIndex. If the table exists, Create only checks that it has the declared key,
// and that no index differs from its declaration; it adds no index. Most programs call tabledb.Create instead,
// because a transaction cannot protect the keyspaces.
func (t *Table[T]) Create(tx txn.Tx) error { return tables.Of(t).Create(tx, tables.Of(t).Declared()) }

// Indexes returns the state of each stored index by name, whether or not this program declares it.
func (t *Table[T]) Indexes(r txn.Reader) (map[string]IndexState, error) {
	spec, err := tables.Of(t).Describe(r)
	if err != nil {
		return nil, err
	}
	states := make(map[string]IndexState)
	for _, x := range spec.Indexes {
		states[x.Name] = IndexState(x.State)
	}
	return states, nil
}

// AddIndex adds a declared index to a table that may be in use. From its first transactions on, all writers maintain the
// index, whether or not they declare it. It then indexes the existing records in batches, and makes the index
// readable. It does nothing if the index is ready.
//
// It stops with a *DuplicateError if two records violate a unique index, and with a *RecordError at a bad record. It then
// drops the index, which would otherwise refuse writes. After any other error, call it again from any process to
// continue, or call DropIndex to give up.
func (t *Table[T]) AddIndex(ctx context.Context, run Runner, name string) error {
	for _, x := range tables.Of(t).Declared().Indexes {
		if x.Name == name {
			return tables.Of(t).AddIndex(ctx, tables.Runner(run), x)
		}
	}
	return tables.Of(t).Errorf(ErrInvalid, "this program declares no index %q", name)
}

// DropIndex makes an index unreadable, releases writers from maintaining it, and deletes its entries in small
// transactions. After an error, call it again to continue. The program need not declare the index, and it is not an
// error if the table does not have it.
func (t *Table[T]) DropIndex(ctx context.Context, run Runner, name string) error {
	return tables.Of(t).DropIndex(ctx, tables.Runner(run), name)
}

// ProblemKind classifies what Check finds.
type ProblemKind string

// The kinds of problems, and what Repair does about them.
const (
	MissingEntry    ProblemKind = "missing entry"    // a record has no entry; it is added
	StaleEntry      ProblemKind = "stale entry"      // an entry disagrees with its record; it is deleted
	OrphanedEntry   ProblemKind = "orphaned entry"   // an entry has no record or no index; it is deleted
	BadRecord       ProblemKind = "bad record"       // a value is invalid or cannot be indexed; it is quarantined
	UniqueViolation ProblemKind = "unique violation" // another record has the same values; this one is quarantined
	WrongKey        ProblemKind = "wrong key"        // a record is not at its key; it is moved, or else quarantined
)

// Problem is an inconsistency in a table.
type Problem struct {
	Kind  ProblemKind
	Index string // the index concerned, if any
	Key   []byte // of the entry if it is stale or orphaned, and otherwise of the record
	Err   error  // the details, if there are any
	// Quarantined is set if Repair has moved the record out of the table.
	Quarantined bool
}

func (p Problem) String() string {
	return tables.Problem{Kind: tables.ProblemKind(p.Kind), Index: p.Index, Key: p.Key, Err: p.Err}.String()
}

func reporting(report func(Problem)) func(tables.Problem) {
	return func(p tables.Problem) { report(Problem{ProblemKind(p.Kind), p.Index, p.Key, p.Err, p.Quarantined}) }
}

// Check compares the records with the indexes, and calls report for each problem. It reads many small snapshots, so the
// table can be large and in use, and each problem existed in its snapshot. It writes nothing.
func (t *Table[T]) Check(ctx context.Context, run Runner, report func(Problem)) error {
	return tables.Of(t).Check(ctx, tables.Runner(run), reporting(report))
}

// Repair is like Check, but confirms and corrects each problem in a transaction. It never discards a record: one that
// cannot stay in the table is moved to the quarantine, which Quarantined reads.
func (t *Table[T]) Repair(ctx context.Context, run Runner, report func(Problem)) error {
	return tables.Of(t).Repair(ctx, tables.Runner(run), reporting(report))
}

// Quarantined yields the records that Repair has moved out of the table, with their original keys and values.
func (t *Table[T]) Quarantined(r txn.Reader) iter.Seq2[txn.Record, error] {
	return tables.Of(t).Quarantined(r)
}

// Discard deletes a record that Quarantined has yielded from the quarantine.
func (t *Table[T]) Discard(tx txn.Tx, r txn.Record) error { return tables.Of(t).Discard(tx, r) }
