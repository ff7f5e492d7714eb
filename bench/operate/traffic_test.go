//go:build integration

package operate

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/client"
)

// requestWithin is the deadline of each request. The client repeats a request until then; the test never does.
const requestWithin = 10 * time.Second

// traffic is a program that puts new keys all over the keyspace, and reads keys that it has put.
type traffic struct {
	keyspace *client.Keyspace
	pause    time.Duration // of each worker after a put and a get
	stopped  atomic.Bool
	workers  sync.WaitGroup

	mu struct {
		sync.Mutex
		acknowledged [][]byte // the value of each key is the key itself
		tally        tally
	}
}

// tally is what the requests of some time have met.
type tally struct {
	requests int
	slowest  time.Duration
	failed   []error
}

func startTraffic(k *client.Keyspace, workers int, pause time.Duration) *traffic {
	t := &traffic{keyspace: k, pause: pause}
	for id := range workers {
		t.workers.Go(func() {
			for n := 0; !t.stopped.Load(); n++ {
				t.putAndGet(fmt.Appendf(placeKey(rand.IntN(places)), "/%d/%d", id, n))
				check.Sleep(context.Background(), t.pause)
			}
		})
	}
	return t
}

// stop waits for the requests under way. None is cancelled.
func (t *traffic) stop() {
	t.stopped.Store(true)
	t.workers.Wait()
}

func (t *traffic) putAndGet(key []byte) {
	if !t.request("put", key, func(ctx context.Context) error {
		_, err := t.keyspace.Put(ctx, key, key)
		return err
	}) {
		return
	}
	t.mu.Lock()
	t.mu.acknowledged = append(t.mu.acknowledged, key)
	earlier := t.mu.acknowledged[rand.IntN(len(t.mu.acknowledged))]
	t.mu.Unlock()
	t.request("get", earlier, func(ctx context.Context) error {
		item, err := t.keyspace.Get(ctx, earlier)
		if err == nil && !bytes.Equal(item.Value, earlier) {
			err = fmt.Errorf("the value is %q", item.Value)
		}
		return err
	})
}

func (t *traffic) request(what string, key []byte, do func(context.Context) error) (ok bool) {
	ctx, cancel := context.WithTimeout(context.Background(), requestWithin)
	defer cancel()
	began := time.Now()
	err := do(ctx)
	took := time.Since(began)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.tally.requests++
	t.mu.tally.slowest = max(t.mu.tally.slowest, took)
	if err != nil {
		t.mu.tally.failed = append(t.mu.tally.failed, fmt.Errorf("%s of %s: %w", what, key, err))
	}
	return err == nil
}

// takeTally returns the tally since the last call.
func (t *traffic) takeTally() tally {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := t.mu.tally
	t.mu.tally = tally{}
	return out
}

func (t *traffic) written() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.mu.acknowledged)
}

// lost returns the acknowledged keys that a scan does not find with their values. REQUIRES: the traffic has stopped.
func (t *traffic) lost(ctx context.Context) (lost []string, err error) {
	found := make(map[string]bool)
	for item, err := range t.keyspace.Scan(ctx, t.keyspace.All()) {
		if err != nil {
			return nil, err
		}
		found[string(item.Key)] = bytes.Equal(item.Key, item.Value)
	}
	for _, key := range t.mu.acknowledged {
		if !found[string(key)] {
			lost = append(lost, string(key))
		}
	}
	return lost, nil
}
