package client

import (
	"bytes"
	"context"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// ReadOption is an option of Get, GetMany, Scan and DB.Snapshot. Linearizable, FreshSnapshot, MaxStaleness, Eventual and
// AtTimestamp choose the consistency; the last one given applies.
type ReadOption interface{ applyRead(*readOptions) }

type readOptions struct {
	consistency *locuspb.Consistency // nil: the newest data, as chosen by newest
	newest      newest
	limit       uint64
	reverse     bool
	keysOnly    bool
	pageBytes   uint64
	onTimestamp func(Timestamp)
	hold        HoldOption // used by DB.Snapshot only
}

// newest says how the newest data of several ranges is read.
type newest uint8

const (
	linearizableIfShort newest = iota
	linearizableOrError
	freshSnapshot
)

// validates reports whether a read of several ranges is validated (rule C24).
func (o *readOptions) validates() bool { return o.consistency == nil && o.newest != freshSnapshot }

// requiresLinearizable reports whether the option Linearizable applies.
func (o *readOptions) requiresLinearizable() bool {
	return o.consistency == nil && o.newest == linearizableOrError
}

type readOptionFunc func(*readOptions)

func (f readOptionFunc) applyRead(o *readOptions) { f(o) }

// Linearizable reads the data as it was at one moment between the call and its return. This is the default of Get and
// GetMany, and of a Scan that stays in one range or ends within its first page (see PageBytes). By default, a longer scan
// of several ranges reads a FreshSnapshot. With this option it fails with *InvalidArgumentError instead, before it
// yields a record. So do DB.Snapshot and the scans of snapshots and views.
//
// A read of several ranges takes another round trip, to check that its records have not changed. If they have, it reads
// again and delays their writers meanwhile. If it runs out of time like that, the error is a *ConflictError.
func Linearizable() ReadOption {
	return readOptionFunc(func(o *readOptions) { o.consistency, o.newest = nil, linearizableOrError })
}

// FreshSnapshot reads all ranges at one timestamp, as DB.View does. The read sees every write that was acknowledged
// before it began, and never delays a writer. It is not linearizable: of two unrelated writes that different clients make
// during the call, it may see only the later one.
func FreshSnapshot() ReadOption {
	return readOptionFunc(func(o *readOptions) { o.consistency, o.newest = nil, freshSnapshot })
}

// MaxStaleness reads from any replica that has every write older than d, and everything that this DB has seen. A
// negative d counts as 0.
func MaxStaleness(d time.Duration) ReadOption {
	return readOptionFunc(func(o *readOptions) {
		o.consistency = &locuspb.Consistency{
			Level: locuspb.ConsistencyLevel_BOUNDED_STALENESS, MaxStalenessMs: max(d.Milliseconds(), 0),
		}
	})
}

// Eventual reads from any replica, however old its data is. The read may miss writes that this DB has made or seen.
func Eventual() ReadOption {
	return readOptionFunc(func(o *readOptions) {
		o.consistency = &locuspb.Consistency{Level: locuspb.ConsistencyLevel_EVENTUAL}
	})
}

// TimestampOption is an option of reads and of range functions. AtTimestamp returns it.
type TimestampOption struct{ at Timestamp }

// AtTimestamp reads the data as of timestamp t: exactly the writes at or below t, on all ranges. t has to be within
// the retention window, the last 10 minutes by default, or be held (see Hold). Otherwise the read fails with
// *TimestampUnavailableError. If t is more than 3 s old, any replica may answer (see BalanceOptions).
func AtTimestamp(t Timestamp) TimestampOption { return TimestampOption{t} }

func (t TimestampOption) applyRead(o *readOptions) { o.consistency = snapshotAt(t.at) }

func snapshotAt(t Timestamp) *locuspb.Consistency {
	return &locuspb.Consistency{Level: locuspb.ConsistencyLevel_SNAPSHOT, Timestamp: uint64(t)}
}

// Limit ends a scan after n items. 0 and below mean no limit.
func Limit(n int) ReadOption {
	return readOptionFunc(func(o *readOptions) { o.limit = uint64(max(n, 0)) })
}

// Reverse scans in descending order, from the end of the span to its start.
func Reverse() ReadOption { return readOptionFunc(func(o *readOptions) { o.reverse = true }) }

// KeysOnly scans without fetching values. The items have empty values.
func KeysOnly() ReadOption { return readOptionFunc(func(o *readOptions) { o.keysOnly = true }) }

// PageBytes sets the approximate size of the pages in which a scan fetches records, in bytes, up to 8 MiB. 0 and
// below stand for the default, 1 MiB. A scan holds two pages in memory, and up to four more of the ranges ahead. Each
// range may exceed its share by one record.
func PageBytes(n int) ReadOption {
	return readOptionFunc(func(o *readOptions) { o.pageBytes = uint64(max(n, 0)) })
}

// OnTimestamp makes Keyspace.Scan call f with its timestamp before it yields a record, so that another process can
// continue it with AtTimestamp. The timestamp may not be fresh for the records beyond a Limit. A scan with MaxStaleness or
// Eventual has none.
func OnTimestamp(f func(Timestamp)) ReadOption {
	return readOptionFunc(func(o *readOptions) { o.onTimestamp = f })
}

func readOptionsOf(opts []ReadOption) readOptions { return *applyAll(opts, ReadOption.applyRead) }

// Get reads one key. If the key does not exist or has expired, the error is ErrNotFound. The value of a record that
// exists is never nil.
func (k *Keyspace) Get(ctx context.Context, key []byte, opts ...ReadOption) (Item, error) {
	if err := checkKey(key); err != nil {
		return Item{}, err
	}
	var resp *locuspb.Response
	err := k.withLayout(ctx, func(l *keys.Layout) (err error) {
		req := new(getMessage).of(l.Encode(key), nil)
		if len(opts) > 0 {
			req.Consistency = readOptionsOf(opts).consistency
		}
		resp, err = k.db.run(ctx, k, req, nil)
		return err
	})
	if err != nil {
		return Item{}, err
	}
	g := resp.GetGet()
	if !g.GetFound() {
		return Item{}, ErrNotFound
	}
	return Item{
		Key: bytes.Clone(key), Value: nonNil(g.Value), Timestamp: Timestamp(g.Timestamp), Expires: Timestamp(g.Expires),
	}, nil
}
