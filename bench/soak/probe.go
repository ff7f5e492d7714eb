package soak

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/base/retry"
)

const (
	probeEvery = 20 * time.Millisecond
	slowAfter  = time.Second
)

// register is the part of a keyspace that a probe uses.
type register interface {
	Put(ctx context.Context, key, value []byte, opts ...client.WriteOption) (client.Timestamp, error)
	Get(ctx context.Context, key []byte, opts ...client.ReadOption) (client.Item, error)
}

// probe is the second client. It puts a key and reads it back, one request at a time, with the client's default timeout.
type probe struct {
	ks register
	// slow gets a value, if its receiver is idle, when a request has waited for slowAfter.
	slow chan struct{}
	// key changes after a put has failed, because that put may still take effect.
	key []byte

	mu struct {
		sync.Mutex
		recent []request // since the last take
		failed int
		first  error // the first failure; a wrong answer replaces any other kind
	}
}

type request struct {
	took   time.Duration
	failed bool
}

func newProbe(ks register) *probe {
	return &probe{ks: ks, slow: make(chan struct{}), key: []byte("probe")}
}

func (p *probe) run(ctx context.Context) {
	for n := range retry.Pace(ctx, probeEvery) {
		p.round(ctx, []byte(strconv.Itoa(n)))
	}
}

func (p *probe) round(ctx context.Context, value []byte) {
	if !p.timed(ctx, func() error { _, err := p.ks.Put(ctx, p.key, value); return err }) {
		p.key = value
		return
	}
	p.timed(ctx, func() error {
		item, err := p.ks.Get(ctx, p.key)
		if err == nil && !bytes.Equal(item.Value, value) {
			return fmt.Errorf("%w: a get returned %q after a put of %q", ErrWrongAnswer, item.Value, value)
		}
		return err
	})
}

// timed records one request, and reports whether it succeeded. A request that the end of the run cancels is not recorded.
func (p *probe) timed(ctx context.Context, do func() error) bool {
	defer time.AfterFunc(slowAfter, func() {
		mailbox.Signal(p.slow)
	}).Stop()
	begun := time.Now()
	err := do()
	wrong := errors.Is(err, ErrWrongAnswer)
	if ctx.Err() != nil && !wrong {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.recent = append(p.mu.recent, request{took: time.Since(begun), failed: err != nil})
	if err != nil {
		p.mu.failed++
		if p.mu.first == nil || wrong {
			p.mu.first = err
		}
	}
	return err == nil
}

// take returns the requests that have ended since its last call.
func (p *probe) take() []request {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := p.mu.recent
	p.mu.recent = nil
	return out
}

// failures returns the number of failed requests, and an error if there are any.
func (p *probe) failures() (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.failed == 0 {
		return 0, nil
	}
	return p.mu.failed, fmt.Errorf("soak: %d requests of the second client failed, for example: %w", p.mu.failed, p.mu.first)
}
