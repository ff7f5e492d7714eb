package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/shape"
	"github.com/locuskv/locus/udf/internal/timelimit"
)

// callLimit bounds the time of one call on a key. If the function may write, all other writes of the range wait for it.
// For a native function it is the limit of its running time. A guest has a shorter one of its own (wasm.Options); this
// one then also bounds the time that the guest waits for an instance and a processor.
const callLimit = 500 * time.Millisecond

// optimisticLimit bounds one run of a native function in optimistic mode, for which only its caller waits. A guest has
// only its own limit there, which begins when the guest does. optimisticLimit includes the wait for a processor, so it
// would end guests that have hardly run.
const optimisticLimit = 10 * time.Second

// Store is the transaction that a call reads and writes. Keys are global. A write that would exceed the range's
// limits fails at once.
type Store interface {
	Get(key []byte) (value []byte, found bool, err error)
	// Scan calls f with packed batches of about 64 KiB at most, in key order, until f returns false. The keys in the
	// batches lack their first strip bytes.
	Scan(span keys.Span, strip int, f func(batch []byte) bool) error
	Put(key, value []byte, ttlMillis int64) error
	// Rewrite is Put, but keeps the expiry of the existing record.
	Rewrite(key, value []byte) error
	Delete(key []byte) error
	Timestamp() hlc.Timestamp
	// CallID identifies the call uniquely; a retry has the same one.
	CallID() [24]byte
}

// Call is one call of a function on a key.
type Call struct {
	Function udf.Runnable
	Store    Store
	Layout   keys.Layout // of the keyspace
	Key      []byte      // global; it determines the group
	// Keys, if there are any, are the global keys that the function may access in place of the group.
	Keys     [][]byte
	Codec    udf.Codec
	Argument []byte
	// Began is when the call began, from which its time limit counts; zero: when Run is called.
	Began time.Time
	// Optimistic says that no other write waits for the call, so it may take longer.
	Optimistic bool
	// Post sends calls to keys of other groups. nil: calls can't be sent.
	Post Post

	// Used counts what the call has read and written so far. Log holds the lines that it has logged.
	Used Usage
	Log  Log

	group keys.Span
}

// Post sends the calls that functions make to keys of other groups. It gets only calls with the name of a function and an
// argument that is not too large.
type Post interface {
	// Send sends a call with the effects of the one that runs on a store.
	Send(from Store, keyspace string, key []byte, function string, codec udf.Codec, argument []byte) error
}

// Log holds the log lines of one call, or of one part of a range or map run. It is also the context that the function
// runs under. The text that Lines returns is safe to print on a terminal.
type Log = shape.CallLog

// Usage counts what a call reads and writes.
type Usage struct{ RecordsRead, BytesRead, RecordsWritten, BytesWritten uint64 }

// Run executes the call once. It ends when ctx ends, or at the time limit of the call's mode. A function that ends at
// its time limit has failed, and the error is an *api.FuelError. If ctx has ended, the error can be that of ctx.
func (c *Call) Run(ctx context.Context) (udf.Outcome, error) {
	user, err := c.Layout.Decode(c.Key)
	if err != nil {
		return udf.Outcome{}, err
	}
	if err := ctx.Err(); err != nil {
		return udf.Outcome{}, err
	}
	_, guest := c.Function.(udf.TimeLimited)
	limit := callLimit
	if c.Optimistic {
		ctx, limit = udf.Optimistic(ctx), optimisticLimit
	}
	limited := ctx
	if !guest || !c.Optimistic {
		if c.Began.IsZero() {
			c.Began = time.Now()
		}
		l := timelimit.With(ctx, c.Began.Add(limit))
		defer l.Stop()
		limited = l
	}
	c.Log.Context, c.group = limited, c.Layout.GroupSpanOf(c.Key)
	info := udf.Info{ID: udf.CallID(c.Store.CallID()), Timestamp: udf.Timestamp(c.Store.Timestamp()), Key: user}
	for _, key := range c.Keys {
		info.Keys = append(info.Keys, bytes.Clone(key[c.Layout.HeaderLen():]))
	}
	out, err := c.Function.CallWrite(&c.Log, (*groupTx)(c), info, c.Codec, c.Argument)
	if errors.Is(err, context.DeadlineExceeded) && limited.Err() != nil && ctx.Err() == nil {
		err = limitError(c.Function.Name(), guest, limit)
	}
	return out, err
}

// limitError returns the error of a call that was ended by callLimit or optimisticLimit. A guest that reaches its own
// limit has an error of its own, so one that is ended here had waited for most of the time, and may be called again.
func limitError(function string, guest bool, limit time.Duration) error {
	if guest {
		return &api.RetryError{Reason: fmt.Sprintf("function %q did not get enough CPU time within %s", function, limit)}
	}
	return &api.FuelError{Function: function, Bound: limit}
}

// groupTx is the transaction as the function sees it: it has the user keys of one group.
type groupTx Call

var _ udf.StoreTx = (*groupTx)(nil)

// global returns the global key of a user key. A key outside of the group is an error.
func (t *groupTx) global(user []byte) ([]byte, error) {
	if err := t.Layout.CheckUserKey(user); err != nil {
		return nil, err
	}
	key := t.Layout.Encode(user)
	if len(t.Keys) > 0 {
		if !slices.ContainsFunc(t.Keys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("the key %s is not among those that the function was called on", api.Quote(user))}
		}
	} else if !t.group.Contains(key) {
		return nil, api.OutsideGroup(user, t.group.Start[t.Layout.HeaderLen():], t.Layout.Group)
	}
	return key, nil
}

func (t *groupTx) Get(user []byte) (value []byte, found bool, err error) {
	key, err := t.global(user)
	if err != nil {
		return nil, false, err
	}
	value, found, err = t.Store.Get(key)
	if found {
		t.Used.RecordsRead++
		t.Used.BytesRead += uint64(len(user) + len(value))
	}
	return value, found, err
}

func (t *groupTx) Put(user, value []byte, ttl time.Duration) error {
	key, err := t.global(user)
	if err != nil {
		return err
	}
	if err := keys.CheckValue(value); err != nil {
		return err
	}
	if ttl < 0 && ttl != udf.KeepTTL {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("a time to live of %s is negative", ttl)}
	}
	t.Used.RecordsWritten++
	t.Used.BytesWritten += uint64(len(user) + len(value))
	if ttl == udf.KeepTTL {
		return t.Store.Rewrite(key, value)
	}
	return t.Store.Put(key, value, shape.TTLMillis(ttl))
}

func (t *groupTx) Delete(user []byte) error {
	key, err := t.global(user)
	if err != nil {
		return err
	}
	t.Used.RecordsWritten++
	t.Used.BytesWritten += uint64(len(user))
	return t.Store.Delete(key)
}

// Send implements udf.Sender.
func (t *groupTx) Send(keyspace string, key []byte, function string, codec udf.Codec, argument []byte) error {
	if t.Post == nil {
		return &api.InvalidArgumentError{Reason: "calls to other keys can't be sent from here"}
	}
	if function == "" {
		return &api.InvalidArgumentError{Reason: "a call was sent without the name of a function"}
	}
	if n := len(argument); n > api.MaxArgument {
		return &api.LimitError{What: fmt.Sprintf("argument of function %q", function), Limit: api.MaxArgument, Got: int64(n)}
	}
	t.Used.RecordsWritten++
	t.Used.BytesWritten += uint64(len(key) + len(argument))
	return t.Post.Send(t.Store, keyspace, key, function, codec, argument)
}

// Scan reads the part of the span that lies in the group. A span that reaches beyond the group is truncated and not
// refused, because a function that scans everything means everything that it can see.
func (t *groupTx) Scan(span udf.Span, f func(batch []byte) bool) error {
	if len(t.Keys) > 0 {
		return &api.InvalidArgumentError{Reason: "a function that is called on several keys can't scan: it has only these keys"}
	}
	s := t.globalSpan(span).Intersect(t.group)
	if s.Empty() {
		return nil
	}
	return t.Store.Scan(s, t.Layout.HeaderLen(), func(batch []byte) bool {
		t.Used.RecordsRead += uint64(packed.Len(batch))
		t.Used.BytesRead += uint64(len(batch))
		return f(batch)
	})
}

// globalSpan converts a span of user keys. It uses the header of the group's keys, which is the same for all keys of
// a group, in hash-partitioned keyspaces too.
func (t *groupTx) globalSpan(span udf.Span) keys.Span {
	header := t.group.Start[:t.Layout.HeaderLen()]
	join := func(user []byte) []byte {
		return append(append(make([]byte, 0, len(header)+len(user)), header...), user...)
	}
	s := keys.Span{Start: join(span.Start), End: keys.PrefixEnd(header)}
	if len(span.End) > 0 {
		s.End = join(span.End)
	}
	return s
}
