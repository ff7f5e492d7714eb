package client

import (
	"cmp"
	"context"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/txn"
)

// Target is what a function is called on. A Key, a Group or Keys: the function may read and write it, atomically. A
// *DB: the function is a view or touches no key, and any node may run it. A Home: the function is a procedure or a view.
// An App: the function belongs to it.
type Target interface {
	// target returns the client and, for calls on keys, the keyspace and the key.
	target() (*DB, *Keyspace, []byte)
}

func (db *DB) target() (*DB, *Keyspace, []byte) { return db, nil, nil }

func (k Key) target() (*DB, *Keyspace, []byte) {
	if k.ks == nil {
		return nil, nil, nil
	}
	return k.ks.db, k.ks, k.key
}

func (g Group) target() (*DB, *Keyspace, []byte) { return Key(g).target() }

func (k Keys) target() (*DB, *Keyspace, []byte) {
	if len(k.keys) == 0 {
		return Key{ks: k.ks}.target()
	}
	return Key{k.ks, k.keys[0]}.target()
}

// severalKeys returns the keys of a target that Keyspace.Keys has made.
func severalKeys(t Target) (keys [][]byte, ok bool) {
	switch x := t.(type) {
	case Keys:
		return x.keys, true
	case *Keys:
		return x.keys, true
	}
	return nil, false
}

// checkKeys returns an error for a call on Keys that no range would take.
func checkKeys(keys [][]byte, o *callOptions) error {
	switch {
	case len(keys) == 0:
		return &InvalidArgumentError{Reason: "the call has no keys"}
	case len(keys) > MaxCallKeys:
		return &LimitError{What: "keys of one call", Limit: MaxCallKeys, Got: int64(len(keys))}
	case o.dryRun || o.optimistic:
		return &InvalidArgumentError{Reason: "a call on Keys takes neither DryRun nor Optimistic"}
	}
	for _, key := range keys {
		if err := checkKey(key); err != nil {
			return err
		}
	}
	return nil
}

// FuncOption is an option of NewFunc and NewRangeFunc: Version, or a Codec.
type FuncOption interface{ applyFunc(*funcOptions) }

type funcOptions struct {
	version uint32
	codec   Codec
	restart *restartOption // for Job.Resume
}

// Version pins a version of the function. Without it, calls run the active version.
func Version(n uint32) FuncOption { return versionOption(n) }

type versionOption uint32

func (v versionOption) applyFunc(o *funcOptions) { o.version = uint32(v) }

// applyFunc makes a Codec a FuncOption.
func (c Codec) applyFunc(o *funcOptions) { o.codec = c }

func funcOptionsOf(opts []FuncOption) funcOptions { return *applyAll(opts, FuncOption.applyFunc) }

// Func is a handle to a registered function, with the types of its argument and result. Making one does no I/O, so it
// can be a package variable.
type Func[In, Out any] struct {
	name string
	o    funcOptions
}

// NewFunc returns a handle to the function with the given name. Without a Codec among the options, argument and
// result are JSON.
func NewFunc[In, Out any](name string, opts ...FuncOption) Func[In, Out] {
	return Func[In, Out]{name, funcOptionsOf(opts)}
}

// CallOption is an option of Func.Call and Func.Do: DryRun, ReadOnly, Optimistic, WithRequestID or OnWarning.
// Func.Later also takes Delay.
type CallOption interface{ applyCall(*callOptions) }

type callOptionFunc func(*callOptions)

func (f callOptionFunc) applyCall(o *callOptions) { f(o) }

type callOptions struct {
	dryRun, optimistic bool
	readOnly           bool
	id                 *RequestID
	delay              time.Duration
	warn               OnWarning
}

func callOptionsOf(opts []CallOption) callOptions { return *applyAll(opts, CallOption.applyCall) }

// DryRun runs the function on the current data without writing anything. Func.Do returns what it would write in
// Result.Writes, and the messages of a procedure in Result.Messages. A dry run with a RequestID does not use up the id.
// It draws other random numbers than the real call, so that a caller cannot preview them.
func DryRun() CallOption { return callOptionFunc(func(o *callOptions) { o.dryRun = true }) }

// Optimistic runs the function on a snapshot of its key or group, concurrently with other writes to the range.
// Without it, all writes to the range wait for the call. If something that the function read has changed by the time
// it ends, or another node leads the range by then, it runs again, up to 10 times; after that the call waits and starts
// over, until its context ends.
//
// Use it for calls that take long, up to 10 s each, on keys with few writes. A call may read up to 20,000 records. It
// is atomic and takes effect exactly once, like any call. The time that the function sees is that of its snapshot.
func Optimistic() CallOption { return callOptionFunc(func(o *callOptions) { o.optimistic = true }) }

func (o RequestIDOption) applyCall(c *callOptions) { c.id = &o.id }

// Result is the result of a function call or run, with details about it.
type Result[Out any] struct {
	Value Out
	// Timestamp is that of the call and of its writes, or the one that a range function or a view read at. 0 for a
	// call that touches no key. It is a version token for the keys that the call has written: see IfTimestamp.
	Timestamp Timestamp
	Fuel      uint64  // instructions that the function used
	Version   uint32  // the version of the function that ran
	Writes    []Write // only for a dry run: the last write to each key, sorted by key
	// Messages are those that the dry run of a procedure would send, in their order.
	Messages []txn.Message
	// ReadOnly says that the function is pure, read-only or a view. Nodes of earlier releases never set it.
	ReadOnly bool
}

// Write is a write that a function would make; see DryRun.
type Write struct {
	Key    []byte
	Value  []byte // nil only if Delete is set
	Delete bool
	TTL    time.Duration // 0: the value does not expire
	// Keyspace is set only for a procedure, whose writes are sorted by it first.
	Keyspace string
}

// writesOf converts the writes in the response to a dry run.
func writesOf(c *locuspb.CallResponse, l *keys.Layout) (out []Write, err error) {
	for _, m := range c.GetWrites() {
		user, err := l.Decode(m.GetKey())
		if err != nil {
			return nil, &InternalError{Reason: "a node answered with a write to a key of another keyspace"}
		}
		out = append(out, plannedWrite("", user, m))
	}
	return out, nil
}

func plannedWrite(keyspace string, key []byte, m *locuspb.Mutation) Write {
	w := Write{Keyspace: keyspace, Key: key, Value: m.GetValue(), Delete: m.GetDelete(), TTL: time.Duration(m.GetTtlMs()) * time.Millisecond}
	if !w.Delete {
		w.Value = nonNil(w.Value)
	}
	return w
}

// Call runs the function on the target and returns its result. On a key or a group the call is atomic and takes
// effect exactly once, like a write, and has the errors of a write. Further errors are *FunctionError,
// *FunctionNotFoundError, *FuelError, *PermissionError and *ResultError.
func (f Func[In, Out]) Call(ctx context.Context, t Target, in In, opts ...CallOption) (Out, error) {
	r, err := f.Do(ctx, t, in, opts...)
	return r.Value, err
}

// Do is Call, but also returns the timestamp, fuel, version and, for a dry run, the writes.
func (f Func[In, Out]) Do(ctx context.Context, t Target, in In, opts ...CallOption) (Result[Out], error) {
	var zero Result[Out]
	argument, err := encode(f.o.codec, in)
	if err != nil {
		return zero, err
	}
	var resp *locuspb.Response
	var writes []Write
	err = withHome(ctx, t, appFunction{f.name, f.o.version}, argument, func(name string, t Target) (err error) {
		req := &locuspb.CallRequest{Function: name, Version: f.o.version, Argument: argument, Codec: wireCodecs[f.o.codec]}
		resp, writes, err = doCall(ctx, t, req, opts)
		return err
	})
	if err != nil {
		return zero, err
	}
	c := resp.GetCall()
	if warnings := c.GetWarnings(); warnings != nil {
		callOptionsOf(opts).warn.report("function "+f.name, warnings...)
	}
	r := Result[Out]{Timestamp: Timestamp(resp.Timestamp), Fuel: c.GetFuel(), Version: c.GetVersion(), Writes: writes}
	r.ReadOnly = c.GetReadOnly()
	r.addEffects(c.GetEffects())
	r.Value, err = decode[Out](f.o.codec, c.GetResult())
	return r, err
}

// noTarget says whether a target is nil or a nil pointer.
func noTarget(t Target) bool {
	switch x := t.(type) {
	case *Key:
		return x == nil
	case *Home:
		return x == nil
	case *App:
		return x == nil
	case *Group:
		return x == nil
	case *Keys:
		return x == nil
	}
	return t == nil
}

// checkFunction returns an error for a name that no function can have.
func checkFunction(name string) error {
	switch {
	case name == "":
		return &InvalidArgumentError{Reason: "the function has no name"}
	case !utf8.ValidString(name):
		return &InvalidArgumentError{Reason: fmt.Sprintf("the function's name %s is not UTF-8", api.Quote([]byte(name)))}
	}
	return nil
}

// doCall is the part of Func.Do that does not depend on its types.
func doCall(ctx context.Context, t Target, req *locuspb.CallRequest, opts []CallOption) (resp *locuspb.Response, writes []Write, err error) {
	o := callOptionsOf(opts)
	if o.delay != 0 {
		return nil, nil, &InvalidArgumentError{Reason: "Delay is an option of Func.Later"}
	}
	req.DryRun, req.Optimistic = o.dryRun, o.optimistic
	if err := cmp.Or(checkFunction(req.Function), checkArgument(req.Function, req.Argument), o.id.check()); err != nil {
		return nil, nil, err
	}
	if noTarget(t) {
		return nil, nil, &InvalidArgumentError{Reason: "the call has no target: pass a *DB, a Key or a Group"}
	}
	db, ks, _ := t.target()
	if db == nil {
		return nil, nil, &InvalidArgumentError{Reason: "the call's target is the zero value: make it with Open, Keyspace.Key or Keyspace.Group"}
	}
	if ks == nil {
		resp, err = db.run(ctx, nil, &locuspb.Request{Op: &locuspb.Request_Call{Call: req}}, o.id)
		return resp, nil, err
	}

	f := appFunction{req.Function, req.Version}
	_, known := db.readOnly.Load(f)
	req.ReadOnly = known || o.readOnly
	resp, writes, err = callOnKey(ctx, t, req, &o)
	if known && !o.readOnly && refusedAsWrite(err) { // another version has become active
		db.noteReadOnly(f, false)
		req.ReadOnly = false
		return callOnKey(ctx, t, req, &o)
	}
	if err == nil && resp.GetCall().GetReadOnly() != known {
		db.noteReadOnly(f, !known)
	}
	return resp, writes, err
}

// callOnKey is doCall for a target in a keyspace.
func callOnKey(
	ctx context.Context, t Target, req *locuspb.CallRequest, o *callOptions,
) (resp *locuspb.Response, writes []Write, err error) {
	_, ks, key := t.target()
	all, several := severalKeys(t)
	err = checkKey(key)
	if several {
		err = checkKeys(all, o)
	}
	if err != nil {
		return nil, nil, err
	}
	if isHome(t) {
		resp, err = Home{ks, key}.call(ctx, req, o.id)
		return resp, nil, err
	}
	err = ks.withLayout(ctx, func(l *keys.Layout) (err error) {
		c := &locuspb.CallRequest{
			Key: l.Encode(key), Function: req.Function, Version: req.Version, Argument: req.Argument,
			Codec: req.Codec, DryRun: req.DryRun, Optimistic: req.Optimistic, ReadOnly: req.ReadOnly,
		}
		request := &locuspb.Request{Op: &locuspb.Request_Call{Call: c}}
		if several {
			for _, key := range all {
				c.Keys = append(c.Keys, l.Encode(key))
			}
			request.Op = &locuspb.Request_Transact{Transact: &locuspb.TransactRequest{Call: c}}
		}
		if resp, err = ks.db.run(ctx, ks, request, o.id); err == nil {
			writes, err = writesOf(resp.GetCall(), l)
		}
		return err
	})
	return resp, writes, err
}
