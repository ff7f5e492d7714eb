package client

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/message"
)

const (
	// getsAtOnce is how many keys of a GetMany are requested at a time.
	getsAtOnce = 1024
	// fewKeys is how many keys are read before their timestamp is chosen, at the risk of reading them again (rule C15).
	fewKeys = 128
)

// GetMany reads several keys at one moment between the call and its return, so it is linearizable. FreshSnapshot and
// AtTimestamp read a snapshot instead. With MaxStaleness and Eventual each key is read separately, as of its own time.
// Other options are ignored.
//
// The result has one item per key, in the order of the keys; a key may occur twice. If a key does not exist or has
// expired, its item has a nil Value. The value of a record that exists is never nil. If any key can't be read,
// GetMany returns only an error.
//
// Within one range, GetMany takes one round of requests, and a second one if a key was written just then, the range
// was idle, or there are more than 128 keys. Several ranges take another round, and may delay writers; see Linearizable.
// Requests to the same node are sent together, up to 512 in a message.
// More than 1,024 keys are requested 1,024 at a time. All items are in memory at once, so use several calls if values are
// large. If ctx has no deadline, each round may take Options.Timeout.
func (k *Keyspace) GetMany(ctx context.Context, wanted [][]byte, opts ...ReadOption) ([]Item, error) {
	for _, key := range wanted {
		if err := checkKey(key); err != nil {
			return nil, err
		}
	}
	o := readOptionsOf(opts)
	g := getter{ks: k, keys: wanted, o: o}
	ctx, trace := k.db.startTrace(ctx, "get_many", k, "")
	err := k.withLayout(ctx, func(l *keys.Layout) error { return g.run(ctx, l) })
	trace.end(err)
	if err != nil {
		return nil, err
	}
	return g.items, nil
}

// getter is the state of one GetMany.
type getter struct {
	ks    *Keyspace
	keys  [][]byte
	o     readOptions
	items []Item
}

func (g *getter) run(ctx context.Context, l *keys.Layout) (err error) {
	db, global := g.ks.db, lists.Map(g.keys, l.Encode)
	needsValidation := func() bool { return g.o.validates() && !db.inOneRange(global) }

	var answers []*locuspb.Response
	validates := needsValidation()
	if !validates {
		answers, err = g.read(ctx, global)
		validates = err == nil && needsValidation() // the range may have split
	}
	if validates {
		answers, err = g.readValidated(ctx, l, global)
	}
	if err != nil {
		return g.failed(err)
	}
	g.items = make([]Item, len(answers))
	for i, resp := range answers {
		item := &g.items[i]
		item.Key = bytes.Clone(g.keys[i])
		if resp.GetGet().GetFound() {
			x := resp.GetGet()
			item.Value = nonNil(x.Value)
			item.Timestamp = Timestamp(x.Timestamp)
			item.Expires = Timestamp(x.Expires)
		}
	}
	return nil
}

// readValidated reads global keys of several ranges linearizably (rule C24).
func (g *getter) readValidated(ctx context.Context, l *keys.Layout, global [][]byte) (answers []*locuspb.Response, _ error) {
	at, err := g.ks.validateKeys(ctx, l, global, g.o.newest, func() (_ []*locuspb.Response, err error) {
		answers, err = g.read(ctx, global)
		return answers, err
	})
	if err != nil || at == 0 {
		return answers, err
	}
	return g.ks.db.answersTo(ctx, gets(ctx, global, snapshotAt(at), withValues))
}

// read reads global keys at the getter's consistency, which by default is a fresh snapshot.
func (g *getter) read(ctx context.Context, global [][]byte) (answers []*locuspb.Response, err error) {
	db := g.ks.db
	switch {
	case g.o.consistency != nil || len(global) <= 1: // a single key needs no common timestamp
		answers, err = db.answersTo(ctx, gets(ctx, global, g.o.consistency, withValues))
	case len(global) > fewKeys:
		var at Timestamp
		if at, err = db.freshForReads(ctx, slices.SortedFunc(slices.Values(global), bytes.Compare), nil); err == nil {
			answers, err = db.answersTo(ctx, gets(ctx, global, snapshotAt(at), withValues))
		}
	default:
		if answers, err = db.getLatest(ctx, global, withValues); err == nil && !validTogether(answers) {
			_, err = db.align(ctx, global, answers, 0, withValues)
		}
	}
	return answers, err
}

// freshForReads returns a fresh timestamp of sorted global keys and of spans, all of which are about to be read.
func (db *DB) freshForReads(ctx context.Context, global [][]byte, spans []keys.Span) (at Timestamp, err error) {
	var ops []clientcore.Op
	if len(global) > 0 {
		ops = append(ops, clientcore.Op{FreshKeys: global, WillRead: true, Token: tokenOf(ctx)})
	}
	for _, span := range spans {
		ops = append(ops, clientcore.Op{Fresh: &span, WillRead: true, Token: tokenOf(ctx)})
	}
	err = db.doMany(ctx, ops, func(d *clientcore.Done) { at = max(at, Timestamp(d.Timestamp)) })
	return at, err
}

// getLatest reads global keys linearizably. Each answer says at which timestamps it is valid.
func (db *DB) getLatest(ctx context.Context, global [][]byte, p payload) ([]*locuspb.Response, error) {
	ops := gets(ctx, global, nil, p)
	for i := range ops {
		ops[i].Request.GetGet().Validity = true
	}
	return db.answersTo(ctx, ops)
}

// validTogether reports whether some answers of getLatest are those of one snapshot.
//
// Rule C15: Gets whose intervals intersect are a snapshot.
// A linearizable get is valid from its record's timestamp until the highest timestamp that its range had closed before
// the read. If the intervals of all gets share a timestamp, they are the snapshot at that timestamp, which has every
// acknowledged write of their keys. Otherwise the client takes a timestamp at or above all answers, and reads the keys
// that are not valid there again.
//
// Without it: the get of a runs before a transfer and that of b after it, and GetMany shows half of the transfer.
//
// Also enforced in raftstore/read_ceiling.go (readWithValidity).
//
// Tests: TestC15…, in raftstore and internal/suites/goclient; the simulation (ledger.go: checkRead).
func validTogether(answers []*locuspb.Response) bool {
	from, until := hlc.Timestamp(0), hlc.Max
	for _, resp := range answers {
		first, last := message.Validity(resp)
		from, until = max(from, first), min(until, last)
	}
	return from <= until
}

// align replaces answers of getLatest so that all are those of one snapshot, and returns its timestamp, which is recent
// and not below least.
func (db *DB) align(
	ctx context.Context, global [][]byte, answers []*locuspb.Response, least hlc.Timestamp, p payload,
) (Timestamp, error) {
	const recent = time.Second
	at := max(least, db.driver.Clock().Add(-recent))
	for _, resp := range answers {
		at = max(at, hlc.Timestamp(resp.Timestamp))
	}
	var places []int
	for i, resp := range answers {
		if _, until := message.Validity(resp); until < at {
			places = append(places, i)
		}
	}
	outdated := convert(places, func(i int) []byte { return global[i] })
	again, err := db.answersTo(ctx, gets(ctx, outdated, snapshotAt(Timestamp(at)), p))
	for i, resp := range again {
		answers[places[i]] = resp
	}
	return Timestamp(at), err
}

// answersTo runs operations as doMany does, and returns their responses.
func (db *DB) answersTo(ctx context.Context, ops []clientcore.Op) ([]*locuspb.Response, error) {
	answers := make([]*locuspb.Response, 0, len(ops))
	err := db.doMany(ctx, ops, func(d *clientcore.Done) { answers = append(answers, d.Response) })
	return answers, err
}

// payload says whether a get needs its value, or only the record's timestamp and expiry.
type payload bool

const (
	withValues    payload = true
	withoutValues payload = false
)

// gets returns the operations that read some global keys.
func gets(ctx context.Context, global [][]byte, c *locuspb.Consistency, p payload) []clientcore.Op {
	ops := make([]clientcore.Op, len(global))
	messages, token := make([]getMessage, len(global)), tokenOf(ctx)
	for i, key := range global {
		ops[i] = clientcore.Op{Token: token, Request: messages[i].of(key, c)}
		messages[i].get.NoValue = p == withoutValues
	}
	return ops
}

// getMessage holds the request of a get in one allocation instead of three.
type getMessage struct {
	request locuspb.Request
	op      locuspb.Request_Get
	get     locuspb.GetRequest
}

func (m *getMessage) of(global []byte, c *locuspb.Consistency) *locuspb.Request {
	m.request.Op = &m.op
	m.request.Consistency = c
	m.op.Get = &m.get
	m.get.Key = global
	return &m.request
}

// doMany runs any number of operations, getsAtOnce at a time, and calls f with their results in order. It ends at the first error,
// after the results of the operations before the one that has failed.
func (db *DB) doMany(ctx context.Context, ops []clientcore.Op, f func(*clientcore.Done)) error {
	atOnce := getsAtOnce
	if n := db.o.MaxInFlight; n > 0 {
		atOnce = min(atOnce, max(n/2, 1))
	}
	for some := range slices.Chunk(ops, atOnce) {
		answers, err := db.driver.DoAll(ctx, some, budget(ctx, db.o.Timeout))
		for i := 0; i < len(answers) && answers[i].Err == nil; i++ {
			f(&answers[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (g *getter) failed(err error) error {
	g.ks.invalidateLayout(err)
	return public(err, g.ks)
}

// GetMany is Keyspace.GetMany at the snapshot's timestamp.
func (k *SnapshotKeyspace) GetMany(ctx context.Context, wanted [][]byte) ([]Item, error) {
	return k.ks.GetMany(ctx, wanted, AtTimestamp(k.at))
}
