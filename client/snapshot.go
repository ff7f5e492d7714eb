package client

import (
	"bytes"
	"context"
	"iter"
	"time"

	"github.com/google/uuid"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/keys"
)

// Snapshot is the data of the whole cluster as of one timestamp. It can be read for the retention window, 10 minutes
// by default, or longer with Hold and Renew. After that its reads fail with *TimestampUnavailableError. So do those
// of a keyspace that has been replaced since. DB.Snapshot makes it.
//
// A Snapshot is safe for concurrent use.
type Snapshot struct {
	db *DB
	at Timestamp

	mu     machine.Mutex // also held during requests, so that no renewal follows the release
	hold   hold
	closed bool
}

// Snapshot returns a snapshot at a fresh timestamp, which sees every write that was acknowledged before, or at that
// of the option AtTimestamp. The option Hold keeps it readable for longer; then call Close when it is not needed any
// more. Other options have no effect, except that Linearizable, MaxStaleness and Eventual are an
// *InvalidArgumentError.
//
// With both AtTimestamp and Hold a program can continue the work of one that has died: the old hold keeps the timestamp
// readable until it expires.
//
// A fresh timestamp costs one request to each node. It needs answers from a majority of every range's replicas, so
// Snapshot can't succeed while any range has lost its majority. AtTimestamp(Timestamp(db.Token())) needs no request: that snapshot has everything
// that this DB has read or written, but perhaps not the latest writes of others.
func (db *DB) Snapshot(ctx context.Context, opts ...ReadOption) (*Snapshot, error) {
	o := readOptionsOf(opts)
	if o.requiresLinearizable() {
		return nil, errSnapshotNotLinearizable
	}
	s := &Snapshot{db: db}
	var err error
	switch o.consistency.GetLevel() {
	case locuspb.ConsistencyLevel_SNAPSHOT:
		s.at = Timestamp(o.consistency.Timestamp)
	case locuspb.ConsistencyLevel_LINEARIZABLE:
		s.at, err = db.freshOfAll(ctx)
	default:
		err = &InvalidArgumentError{Reason: "a snapshot must be fresh or at a timestamp"}
	}
	if err == nil {
		label := "snapshot"
		if o.hold.backup {
			label = "backup"
		}
		_, s.hold, err = db.hold(ctx, s.at, allKeyspaces(), o.hold, label)
	}
	if err != nil {
		return nil, public(err, nil)
	}
	return s, nil
}

var errSnapshotNotLinearizable = &InvalidArgumentError{
	Reason: "a snapshot or view is not linearizable: remove the option Linearizable, or read in a transaction",
}

// Timestamp returns the timestamp of the snapshot.
func (s *Snapshot) Timestamp() Timestamp { return s.at }

// Keyspace returns a keyspace as of the snapshot's timestamp. Like DB.Keyspace it does no I/O.
func (s *Snapshot) Keyspace(name string) *SnapshotKeyspace {
	return &SnapshotKeyspace{ks: s.db.Keyspace(name), at: s.at}
}

// Renew prolongs the hold that the option Hold made to the time d from now, at most 1 h. It never shortens the hold. A
// program that works for longer renews the hold every few minutes.
//
// A hold can be renewed until the snapshot's timestamp is 24 h old. After that the error is *LimitError, or
// *TimestampUnavailableError if the hold has ended meanwhile. While the cluster has nodes of a release that ends every
// hold after an hour, the error comes after that hour, and says so.
func (s *Snapshot) Renew(ctx context.Context, d time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hold.db == nil || s.closed {
		return &InvalidArgumentError{Reason: "the snapshot has no hold to renew: make it with the option Hold, and close it last"}
	}
	return s.hold.renew(ctx, s.at, d)
}

// Close releases the hold that the option Hold made. The timestamp stays readable for the retention window, so reads
// in progress are not affected. Close waits for a Renew that is in progress.
func (s *Snapshot) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return public(s.hold.release(context.Background()), nil)
}

// HoldID returns the id of the hold that the option Hold made; nil: there is none. A process that continues the work of one
// that has died releases that one's hold with DB.ReleaseHold, so that the nodes don't keep old data until its deadline.
func (s *Snapshot) HoldID() []byte { return bytes.Clone(s.hold.id) }

// ReleaseHold ends the hold with an id that Snapshot.HoldID returned, perhaps in another process. A hold that has ended is
// no error. If the Snapshot still exists, its Renew makes the hold again. With permissions, the hold must be the user's
// own, unless the user is an administrator.
func (db *DB) ReleaseHold(ctx context.Context, id []byte) error {
	if len(id) != len(uuid.UUID{}) {
		return &InvalidArgumentError{Reason: "a hold id must be 16 bytes long"}
	}
	return public(hold{db: db, id: id}.release(ctx), nil)
}

// SnapshotKeyspace reads a keyspace as of the timestamp of a Snapshot.
type SnapshotKeyspace struct {
	ks *Keyspace
	at Timestamp
}

// Get is Keyspace.Get at the snapshot's timestamp.
func (k *SnapshotKeyspace) Get(ctx context.Context, key []byte) (Item, error) {
	return k.ks.Get(ctx, key, AtTimestamp(k.at))
}

// Scan is Keyspace.Scan at the snapshot's timestamp.
func (k *SnapshotKeyspace) Scan(ctx context.Context, span Span, opts ...ReadOption) iter.Seq2[Item, error] {
	if o := readOptionsOf(opts); o.requiresLinearizable() {
		return func(yield func(Item, error) bool) { yield(Item{}, errSnapshotNotLinearizable) }
	}
	return k.ks.Scan(ctx, span, append(opts[:len(opts):len(opts)], AtTimestamp(k.at))...)
}

// All, Span, Prefix and RangeSpan return spans like the methods of Keyspace with these names. Range functions and queries read them
// at the snapshot's timestamp, unless AtTimestamp names another. Jobs and watches work on the present.
func (k *SnapshotKeyspace) All() Span                   { return k.own(k.ks.All()) }
func (k *SnapshotKeyspace) Span(start, end []byte) Span { return k.own(k.ks.Span(start, end)) }
func (k *SnapshotKeyspace) Prefix(prefix []byte) Span   { return k.own(k.ks.Prefix(prefix)) }
func (k *SnapshotKeyspace) RangeSpan(r RangeInfo) Span  { return k.own(k.ks.RangeSpan(r)) }

func (k *SnapshotKeyspace) own(s Span) Span {
	s.at = k.at
	return s
}

// runOptions puts the timestamp of the span's snapshot before the options of a run.
func (s Span) runOptions(opts []RunOption) []RunOption {
	if s.at == 0 {
		return opts
	}
	return append([]RunOption{AtTimestamp(s.at)}, opts...)
}

// Fresh returns a fresh timestamp of a span: it is above every write to the span that was acknowledged before, and at
// most a moment behind the cluster's clock. With AtTimestamp several reads see the same data. Unlike DB.Snapshot it
// asks the leaseholders of the span only, so it works while other ranges have none.
//
// The timestamp can be read for the retention window, 10 minutes by default. A scan that takes longer holds it by
// itself.
func (k *Keyspace) Fresh(ctx context.Context, span Span) (at Timestamp, err error) {
	if err := k.owns("span", span.ks); err != nil {
		return 0, err
	}
	err = k.withLayout(ctx, func(l *keys.Layout) error {
		whole, err := span.in(l)
		if err != nil {
			return err
		}
		if whole.Empty() {
			whole = l.All() // a span without keys has no leaseholders
		}
		at, err = k.db.freshForReads(ctx, nil, []keys.Span{whole})
		k.invalidateLayout(err)
		return public(err, k)
	})
	return at, err
}
