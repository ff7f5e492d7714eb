package client

import (
	"bytes"
	"context"
	"iter"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/txn"
)

// ReadLatest runs f once on the newest data, without first choosing a timestamp. f can make a few gets, and one scan with
// a limit, one after another. If ReadLatest returns nil, they had the guarantees of DB.View, and each get was
// linearizable. Otherwise the caller must discard all that f has found, even an error.
//
// Rule T47: Reads without a timestamp count only if they hold at a common one.
// Each read is linearizable, and valid in an interval of timestamps (rule C15), which for a scan is a single one. No
// interval begins before its keyspace got its name. At the end, the reads whose intervals end before another begins are
// repeated at the latest beginning, and must have the same results.
//
// Without it: a record moves within an index between the scan of the entries and the get of the records, and the page
// lacks it. Or a restore comes between them, and the old entries select among the restored records.
//
// Tests: in internal/suites/tables, TestT47….
func (r raw) ReadLatest(ctx context.Context, f func(rawclient.LatestReader)) error {
	ctx, trace := r.db.startTrace(ctx, "view", nil, "")
	l := &latest{ctx: ctx, db: r.db}
	f(l)
	_, err := l.GetMany() // checks the remaining guesses
	if err == nil {
		err = l.align()
	}
	trace.end(err)
	return err
}

// latest is the reader of ReadLatest.
type latest struct {
	ctx    context.Context
	db     *DB
	failed error
	// from is the highest timestamp at which the validity of a read begins.
	from hlc.Timestamp
	// guessed are the keys that have yet to be compared with guesses.
	guessed []txn.Key
	guesses [][]byte
	// global has the keys of all gets, in the order of answers.
	global  [][]byte
	answers []*locuspb.Response
	// rescan repeats the scan, which has found scanned at scannedAt. It is nil before the scan.
	rescan    func(ReadOption) ([]Item, error)
	scanned   []Item
	scannedAt hlc.Timestamp
}

func (l *latest) Guess(key txn.Key, value []byte) {
	l.guessed = append(l.guessed, key)
	l.guesses = append(l.guesses, value)
}

func (l *latest) Get(keyspace string, key []byte) ([]byte, bool, error) {
	values, err := l.GetMany(txn.Key{Keyspace: keyspace, Key: key})
	if err != nil {
		return nil, false, err
	}
	return values[0], values[0] != nil, nil
}

func (l *latest) GetMany(wanted ...txn.Key) (values [][]byte, _ error) {
	if l.failed != nil || len(l.guessed)+len(wanted) == 0 {
		return nil, l.failed
	}
	n := len(l.guessed)
	values, l.failed = l.get(append(l.guessed, wanted...))
	if l.failed == nil && !slices.EqualFunc(values[:n], l.guesses, bytes.Equal) {
		l.failed = rawclient.ErrWrongGuess
	}
	if l.failed != nil {
		return nil, l.failed
	}
	l.guessed = nil
	l.guesses = nil
	return values[n:], nil
}

// get reads keys in one round.
func (l *latest) get(wanted []txn.Key) ([][]byte, error) {
	spaces := make([]*Keyspace, len(wanted))
	global := make([][]byte, len(wanted))
	for i, k := range wanted {
		spaces[i] = l.db.Keyspace(k.Keyspace)
		layout, err := spaces[i].resolve(l.ctx)
		if err != nil {
			return nil, public(err, spaces[i])
		}
		global[i] = layout.Encode(k.Key)
	}
	answers, err := l.db.getLatest(l.ctx, global)
	if err != nil {
		return nil, public(err, nil)
	}
	l.global = append(l.global, global...)
	l.answers = append(l.answers, answers...)
	values := make([][]byte, len(wanted))
	for i, resp := range answers {
		from, _ := message.Validity(resp)
		l.from = max(l.from, from, spaces[i].namedBy(global[i], resp))
		if get := resp.GetGet(); get.GetFound() {
			values[i] = nonNil(get.Value)
		}
	}
	return values, nil
}

func (l *latest) Scan(keyspace string, s txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		if l.failed == nil {
			l.failed = l.scan(l.db.Keyspace(keyspace), s)
		}
		if l.failed != nil {
			yield(txn.Record{}, l.failed)
			return
		}
		for _, item := range l.scanned {
			if !yield(txn.Record{Key: item.Key, Value: item.Value}, nil) {
				return
			}
		}
	}
}

func (l *latest) scan(ks *Keyspace, s txn.Span) (err error) {
	if l.rescan != nil || s.Limit <= 0 {
		return rawclient.ErrNeedsSnapshot
	}
	l.rescan = func(when ReadOption) (items []Item, _ error) {
		items = make([]Item, 0, min(s.Limit, 32))
		span, opts := portableSpan(ks, s)
		for item, err := range ks.Scan(l.ctx, span, append(opts, when)...) {
			if err != nil {
				return nil, err
			}
			items = append(items, item)
		}
		return items, nil
	}
	l.scanned, err = l.rescan(OnTimestamp(func(at Timestamp) { l.scannedAt = hlc.Timestamp(at) }))
	l.from = max(l.from, l.scannedAt)
	return err
}

// align returns an error unless all reads are valid at l.from.
func (l *latest) align() error {
	var global [][]byte
	var before []*locuspb.Response
	for i, resp := range l.answers {
		if _, until := message.Validity(resp); until < l.from {
			global = append(global, l.global[i])
			before = append(before, resp)
		}
	}
	again, err := l.db.answersTo(l.ctx, gets(l.ctx, global, snapshotAt(Timestamp(l.from))))
	same := slices.EqualFunc(before, again, func(a, b *locuspb.Response) bool { return a.GetGet().GetTimestamp() == b.GetGet().GetTimestamp() })
	if same && l.rescan != nil && l.scannedAt < l.from {
		var items []Item
		items, err = l.rescan(AtTimestamp(Timestamp(l.from)))
		same = slices.EqualFunc(l.scanned, items, func(a, b Item) bool { return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) })
	}
	if err == nil && !same {
		return rawclient.ErrNeedsSnapshot
	}
	return public(err, nil)
}

// naming says that the keyspace with an ID had its name at a timestamp.
type naming struct {
	id ids.KeyspaceID
	at hlc.Timestamp
}

// namedBy returns a timestamp at which the keyspace of a global key already had its name. Its records are older than that
// if it was restored. Any answer of getLatest has such a timestamp, and the first is kept because a low one makes the
// fewest reads repeat.
func (k *Keyspace) namedBy(global []byte, answer *locuspb.Response) hlc.Timestamp {
	id, _ := keys.KeyspaceOf(global)
	known := k.named.Load()
	if known == nil || known.id != id {
		known = &naming{id, hlc.Timestamp(answer.Timestamp)}
		k.named.Store(known)
	}
	return known.at
}
