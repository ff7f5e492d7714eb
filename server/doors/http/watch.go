package httpdoor

import (
	"cmp"
	"context"
	"encoding/base64"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/text/recordtext"
	"github.com/locuskv/locus/server/doors"
)

const (
	watchPath = "/v1/watch/"
	// defaultResolved is the interval of resolved events. They keep the id of an idle watch within the retention window,
	// and each costs a Raft entry on every idle range.
	defaultResolved = time.Minute
	// positionBytes keeps an id below 1 kB, unless keys are long. Every event has one, and proxies limit headers.
	positionBytes = 512
	// maxIDBytes bounds the id of an event, so that it fits into the 128 KiB of a request's header when it comes back.
	maxIDBytes = 96 << 10
	// lastWords is how long a client has to take the rest of a stream that has ended.
	lastWords = time.Second
)

// watch sends the changes of a span as server-sent events. The id of each is the position of the client's Watcher behind
// it, so the door keeps no state, and any node can resume from any event.
func (d *Door) watch(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	p := parametersOf(r)
	scope, err := scopeOf(r.Context(), db, r.PathValue("keyspace"), p)
	ks := db.Keyspace(scope.Keyspace)
	opts := watchOptionsOf(db, p, r, scope)
	tuples := p.flag("tuple_keys")
	span := ks.Prefix(scope.Prefix)
	if scope.Prefix == nil { // beside a partition, other bounds are left over and refused
		span = watchedSpan(ks, p)
	}
	if err := cmp.Or(p.end(), err); err != nil {
		return err
	}
	return d.stream(r, 1, func(ctx context.Context) (*events, error) {
		watcher, err := ks.Watch(ctx, span, append(opts, warnInHeader(w))...)
		if err != nil {
			return nil, err
		}
		out := beginEvents(w, r)
		changes := make(chan change)
		done := make(chan struct{})
		// Without an id before the first change, a client that reconnects early would miss the changes in between.
		out.add("start", idOf(watcher), struct{}{})
		var helper sync.WaitGroup
		helper.Go(func() { follow(watcher, changes, done) })
		defer helper.Wait()
		defer watcher.Close()
		defer close(done)
		return out, relay(ctx, changes, heartbeatsOf(r, d.o.Heartbeat), out, tuples)
	})
}

// stream admits a stream of events, and lets send produce it. If send has begun its events, its error becomes the last one.
func (d *Door) stream(r *http.Request, watches int64, send func(context.Context) (*events, error)) error {
	caller, done := CallerOf(r), make(chan struct{})
	ctx, end, err := d.streams.begin(r.Context(), caller.Delegation(), doors.ClaimantOf(caller), watches)
	if err != nil {
		return err
	}
	defer end()
	defer close(done)
	defer context.AfterFunc(ctx, func() { cutOff(ctx, done) })()
	out, err := send(ctx)
	if err != nil && ctx.Err() != nil { // the node stops, or the caller has lost a permission
		err = cmp.Or(caller.Check(), context.Cause(ctx))
	}
	if out == nil || err == nil {
		return err
	}
	audit(r, caller, err)
	out.fail(err)
	return nil
}

// watchedSpan takes the parameter key, or else those of spanOf.
func watchedSpan(ks *client.Keyspace, p *parameters) client.Span {
	key, one := p.bytes("key")
	switch {
	case !one:
		return spanOf(ks, p)
	case len(key) == 0:
		p.fail("the key is empty")
	}
	return ks.Span(key, keys.Next(key))
}

func watchOptionsOf(db *client.DB, p *parameters, r *http.Request, scope tableclient.Scope) []client.WatchOption {
	p.text("last_event_id") // so that p accepts it
	position, err := base64.RawURLEncoding.DecodeString(lastEventID(r))
	if err != nil {
		p.fail("the Last-Event-ID must be the id of an event")
	}
	opts := []client.WatchOption{
		client.Resume(position), client.Resolved(cmp.Or(p.duration("resolved"), defaultResolved)), client.ReadAhead(pageBytes),
		client.PositionBytes(positionBytes),
	}
	if at := timeOf(r.Context(), db, p, "from"); at != 0 {
		opts = append(opts, client.From(at))
	}
	condition, given := p.text("where")
	if object, ok := p.text("params"); ok {
		condition, err = paramsOf(p, []byte(object)).Bind(condition)
		p.refuse(err)
	}
	if given || scope.Where != "" {
		opts = append(opts, client.Where(scope.And(condition)))
	}
	if p.flag("existing") {
		opts = append(opts, client.Existing())
	}
	if p.flag("previous") {
		opts = append(opts, client.Previous())
	}
	chosen := p.values.Has("expiries")
	if p.flag("expiries") {
		opts = append(opts, client.Expiries())
	} else if chosen {
		opts = append(opts, client.NoExpiries())
	}
	return opts
}

func idOf(w *client.Watcher) string { return base64.RawURLEncoding.EncodeToString(w.Position()) }

// change is what a Watcher has yielded.
type change struct {
	client.Change
	id   string
	more bool // the next one has arrived already
	err  error
}

// follow passes on the changes of a watcher one at a time, so a slow client stops it from fetching more.
func follow(w *client.Watcher, to chan<- change, done <-chan struct{}) {
	for c, err := range w.Changes() {
		select {
		case to <- change{c, idOf(w), w.Buffered(), err}:
		case <-done:
			return
		}
	}
}

// relay sends changes and heartbeats. It returns why the watch has ended, or nil if the client can't be told.
func relay(ctx context.Context, changes <-chan change, heartbeats <-chan time.Time, out *events, tuples bool) error {
	for more := false; ctx.Err() == nil; {
		if (!more || len(out.part) >= partBytes) && out.flush() != nil {
			return nil
		}
		select {
		case c := <-changes:
			if c.err != nil {
				return c.err
			}
			if len(c.id) > maxIDBytes {
				return exceeds("the ids of this watch are longer than the limit of %d bytes: watch a span with fewer ranges", maxIDBytes)
			}
			data := dataOf(c.Change)
			if tuples {
				data.KeyTuple, _ = recordtext.Tuple(c.Key)
			}
			out.add(c.Kind.String(), c.id, data)
			more = c.more
		case <-heartbeats:
			out.heartbeat()
			more = false
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// changeData is the data of an event, with the fields of "locus watch --output json".
type changeData struct {
	Kind string `json:"kind"`
	record
	KeyTuple       string  `json:"key_tuple,omitempty"`
	Previous       *string `json:"previous,omitempty"`
	PreviousBase64 []byte  `json:"previous_base64,omitempty"`
}

func dataOf(c client.Change) changeData {
	data := changeData{Kind: c.Kind.String(), record: recordOf(client.Item{Key: c.Key, Value: c.Value, Timestamp: c.Timestamp, Expires: c.Expires})}
	data.Previous, data.PreviousBase64 = textOrBytes(c.Previous)
	return data
}

// cutOff closes the connection of a stream that is not done soon after its context has ended. Otherwise a client that does
// not read would delay the shutdown of the node. REQUIRES: ctx has ended.
func cutOff(ctx context.Context, done <-chan struct{}) {
	select {
	case <-done:
	case <-time.After(lastWords):
		if c, ok := ctx.Value(connKey{}).(net.Conn); ok {
			_ = c.Close() // the pending write fails in any case
		}
	}
}
