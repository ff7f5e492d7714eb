package check

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/client"
)

const (
	// markEvery is the interval of the watchers' resolved marks.
	markEvery = 200 * time.Millisecond
	// longestWatch is the maximum number of deliveries after which a watcher that resumes stops, and longestAbsence the
	// maximum time until it resumes. Meanwhile changes pile up, so that it also stops in the middle of pages.
	longestWatch   = 600
	longestAbsence = 300 * time.Millisecond
)

// seenKind says what a delivery is.
type seenKind uint8

const (
	seenWrite seenKind = iota // a change of a watched key
	seenTally                 // a change of the key's tally, which the trigger wrote
	seenMark
)

// seen is one delivery to a watcher.
type seen struct {
	timestamp uint64
	n         int64 // the number of the put, 0 for a delete, or the count of the tally
	key       int32
	kind      seenKind
}

func (s seen) name() string {
	if s.kind == seenTally {
		return watchedKey(int(s.key)) + native.TallySuffix
	}
	return watchedKey(int(s.key))
}

func (s seen) String() string {
	switch {
	case s.kind == seenMark:
		return fmt.Sprintf("mark @%d", s.timestamp)
	case s.n == 0:
		return fmt.Sprintf("delete of %s @%d", s.name(), s.timestamp)
	}
	return fmt.Sprintf("put %d of %s @%d", s.n, s.name(), s.timestamp)
}

// keyNames has the keys that the watched keyspace can have.
var keyNames = func() map[string]seen {
	out := make(map[string]seen)
	for key := range int32(watchedKeys) {
		for _, s := range []seen{{key: key}, {key: key, kind: seenTally}} {
			out[s.name()] = s
		}
	}
	return out
}()

// seenAs converts a change. It returns a violation if nobody writes such a key or value.
func seenAs(c client.Change) (seen, error) {
	if c.Kind == client.Mark {
		return seen{timestamp: uint64(c.Timestamp), kind: seenMark}, nil
	}
	s, valid := keyNames[string(c.Key)]
	s.timestamp = uint64(c.Timestamp)
	if c.Kind == client.Put {
		var value struct{ N int64 }
		valid = valid && json.Unmarshal(c.Value, &value) == nil && value.N > 0
		s.n = value.N
	}
	if !valid || s.kind == seenWrite && !bytes.Equal(c.Value, watchedValue(s.n)) {
		return s, violates(string(c.Key), "a watcher got a %s of %q with the value %q @%d, which nobody wrote", c.Kind, c.Key, c.Value, c.Timestamp)
	}
	return s, nil
}

// watcher is a consumer of changes that saves its position together with what it has seen.
type watcher struct {
	load     *Load
	name     string
	from, to int  // it watches the keys [from, to), which are whole groups
	resumes  bool // whether it stops now and then
	// until is the timestamp at whose mark it ends; 0: not known yet. resolved is its newest mark.
	until, resolved atomic.Uint64
	resumed         atomic.Int64

	mu struct {
		sync.Mutex
		log []seen
	}
}

// startWatchers returns once all watchers have begun.
func (e *events) startWatchers() error {
	for i, w := range []*watcher{{to: watchedKeys}, {to: watchedKeys, resumes: true}, {from: 10, to: 38, resumes: true}} {
		w.load, w.name = e.load, fmt.Sprintf("watcher %d", i+1)
		feed, err := w.open(0, nil)
		if err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		e.watchers = append(e.watchers, w)
		e.watching.Go(func() {
			if err := w.run(feed); err != nil {
				e.load.fail(fmt.Errorf("%s: %w", w.name, err))
			}
		})
	}
	return nil
}

// open begins a watch by one of the load's clients. It waits for longer than any fault lasts, so an error is a failure.
func (w *watcher) open(by int, p client.Position) (*client.Watcher, error) {
	ks := w.load.clients[by].db.Keyspace(watchedKeyspace)
	span := ks.Span([]byte(watchedKey(w.from)), []byte(watchedKey(w.to)))
	if w.to-w.from == watchedKeys {
		span = ks.All()
	}
	return ks.Watch(w.load.ctx, span, client.Resume(p), client.Resolved(markEvery))
}

// run watches until the mark of w.until. A watcher that resumes does so by any client. One time in three it acts like a process
// that crashes before it has saved: it forgets what it has seen since its last position, and resumes there, unless
// that position may soon leave the retention window.
func (w *watcher) run(feed *client.Watcher) error {
	rng := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	saved := feed.Position()
	length := 0
	savedAt := time.Now()
	for {
		ended, err := w.consume(feed, 1+rng.IntN(longestWatch))
		if !ended && err == nil && !w.resumes {
			continue
		}
		feed.Close()
		if ended || err != nil {
			return err
		}
		w.mu.Lock()
		if rng.IntN(3) > 0 || time.Since(savedAt) > w.load.retention/5 {
			saved = feed.Position()
			length = len(w.mu.log)
			savedAt = time.Now()
		}
		w.mu.log = w.mu.log[:length]
		w.mu.Unlock()
		if w.until.Load() == 0 && !Sleep(w.load.ctx, time.Duration(rng.Int64N(int64(longestAbsence)))) {
			return context.Cause(w.load.ctx)
		}
		if feed, err = w.open(rng.IntN(len(w.load.clients)), saved); err != nil {
			return fmt.Errorf("resuming: %w", err)
		}
		w.resumed.Add(1)
	}
}

// consume records up to n deliveries. ended says that the last one was the mark of w.until.
func (w *watcher) consume(feed *client.Watcher, n int) (ended bool, _ error) {
	for c, err := range feed.Changes() {
		if err != nil {
			return false, err
		}
		s, err := seenAs(c)
		if err != nil {
			return false, err
		}
		w.mu.Lock()
		w.mu.log = append(w.mu.log, s)
		w.mu.Unlock()
		if s.kind == seenMark && w.marked(s.timestamp) {
			return true, nil
		}
		n--
		if n == 0 {
			break
		}
	}
	return false, nil
}

// marked notes a mark, and says whether the watcher has reached that of w.until.
func (w *watcher) marked(timestamp uint64) (ended bool) {
	if until := w.until.Load(); until != 0 && timestamp >= until {
		timestamp = finished
	}
	w.resolved.Store(max(timestamp, w.resolved.Load()))
	return timestamp == finished
}

// finished is the newest mark of a watcher that has ended.
const finished = ^uint64(0)

// await waits for a mark at or above a timestamp.
func (w *watcher) await(ctx context.Context, timestamp uint64) error {
	return Poll(ctx, eventsPatience, func() (bool, error) {
		at := w.resolved.Load()
		return at >= timestamp, fmt.Errorf("%s does not catch up: its newest mark is %d", w.name, at)
	})
}

func (w *watcher) seen() []seen {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.mu.log)
}
