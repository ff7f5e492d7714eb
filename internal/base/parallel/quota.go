package parallel

import (
	"context"
	"sync"
)

// Quota bounds how many calls with the same key are under way. In front of a queue, it keeps one caller's many requests
// from delaying those of others. The zero value is ready for use.
type Quota[K comparable] struct {
	mu   sync.Mutex
	keys map[K]*share // only those with calls
}

type share struct {
	places chan struct{}
	calls  int // that have a place or wait for one
}

// Enter waits until fewer than limit calls with the key are under way. Unless it fails, the caller must call leave.
func (q *Quota[K]) Enter(ctx context.Context, key K, limit int) (leave func(), err error) {
	s := q.count(key, limit, 1)
	select {
	case s.places <- struct{}{}:
		return func() {
			<-s.places
			q.count(key, limit, -1)
		}, nil
	case <-ctx.Done():
		q.count(key, limit, -1)
		return nil, ctx.Err()
	}
}

// count adds n to the calls of a key.
func (q *Quota[K]) count(key K, limit, n int) *share {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.keys == nil {
		q.keys = make(map[K]*share)
	}
	s := q.keys[key]
	if s == nil {
		s = &share{places: make(chan struct{}, limit)}
		q.keys[key] = s
	}
	if s.calls += n; s.calls == 0 {
		delete(q.keys, key)
	}
	return s
}
