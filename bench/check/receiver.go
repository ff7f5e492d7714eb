package check

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/sink"
)

// failEvery is the number of requests among which the receiver fails two on average: one before it has taken the changes, and
// one after, as if its answer were lost.
const failEvery = 20

// receiver is the other end of a webhook. It ignores what is not newer than the last change of a key, as receivers are told to.
// What is left must be what a watcher gets.
type receiver struct {
	*watcher
	stop context.CancelFunc // ends the sink

	// These are guarded by watcher.mu.
	last             [seenMark][watchedKeys]uint64
	failed, repeated int
}

// startSink starts a receiver on loopback and a sink that posts to it, and returns once the sink has begun.
func (e *events) startSink(ctx context.Context) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	hook, err := sink.NewWebhook(sink.WebhookOptions{URL: "http://" + listener.Addr().String()})
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	life, stop := context.WithCancel(e.load.ctx)
	r := &receiver{watcher: &watcher{load: e.load, name: "the webhook's receiver", to: watchedKeys}, stop: stop}
	e.receiver, e.watchers = r, append(e.watchers, r.watcher)
	server := &http.Server{Handler: r, ReadHeaderTimeout: time.Minute}
	e.watching.Go(func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			e.load.fail(fmt.Errorf("%s: %w", r.name, err))
		}
	})
	e.watching.Go(func() {
		defer server.Close()
		defer hook.Close()
		err := sink.Run(life, e.watched, e.watched.All(), hook, sink.Options{Name: "check-sink", Resolved: markEvery})
		if life.Err() == nil {
			e.load.fail(errors.Join(errors.New("the sink has ended"), err))
		}
	})
	return e.load.Failure(r.await(ctx, 1))
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var batch []seen
	for lines := json.NewDecoder(req.Body); lines.More(); {
		var line postedLine
		if err := lines.Decode(&line); err != nil { // the sink has given up the request
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		s, err := line.seen()
		if err != nil {
			r.load.fail(fmt.Errorf("%s: %w", r.name, err))
			return
		}
		batch = append(batch, s)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	luck := rand.IntN(failEvery)
	if luck != 0 {
		r.take(batch)
	}
	if luck <= 1 {
		r.failed++
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

// take records what is new in a batch. REQUIRES: mu.
func (r *receiver) take(batch []seen) {
	for _, s := range batch {
		switch {
		case s.kind == seenMark:
			r.marked(s.timestamp)
		case s.timestamp <= r.last[s.kind][s.key]:
			r.repeated++
			continue
		default:
			r.last[s.kind][s.key] = s.timestamp
		}
		r.mu.log = append(r.mu.log, s)
	}
}

func (r *receiver) counts() (failed, repeated int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failed, r.repeated
}

// postedLine is a line of a webhook's request.
type postedLine struct{ Kind, Key, Value, Timestamp string }

func (l postedLine) seen() (seen, error) {
	var ms, logical uint64
	_, err := fmt.Sscanf(l.Timestamp, "%d.%d", &ms, &logical)
	kind, known := map[string]client.ChangeKind{"put": client.Put, "delete": client.Delete, "resolved": client.Mark}[l.Kind]
	if err != nil || !known {
		return seen{}, violates(l.Key, "the line %+v is no change", l)
	}
	at := client.Timestamp(0).Add(time.Duration(ms)*time.Millisecond) + client.Timestamp(logical)
	return seenAs(client.Change{Kind: kind, Key: []byte(l.Key), Value: []byte(l.Value), Timestamp: at})
}
