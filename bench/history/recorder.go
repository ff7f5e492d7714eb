package history

import (
	"sync"
	"sync/atomic"
	"time"
)

// Recorder records a history. It is safe for concurrent use. Its memory grows with the history.
type Recorder struct {
	begin   time.Time
	clients atomic.Int64

	mu struct {
		sync.Mutex
		ops []Operation
	}
}

// NewRecorder starts a clock.
func NewRecorder() *Recorder { return &Recorder{begin: time.Now()} }

// Now reads the clock.
func (r *Recorder) Now() Instant { return Instant(time.Since(r.begin)) }

// Client returns a new client number.
func (r *Recorder) Client() int { return int(r.clients.Add(1) - 1) }

// Add records an operation that has ended, or whose answer will never arrive. If its outcome is unknown, its Return is
// set to Never. A read of unknown outcome carries no information and is dropped.
func (r *Recorder) Add(o Operation) {
	if o.Output.Unknown {
		if o.Input.Kind == Get {
			return
		}
		o.Return = Never
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.ops = append(r.mu.ops, o)
}

// Operations returns a copy of the recorded operations.
func (r *Recorder) Operations() []Operation {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]Operation(nil), r.mu.ops...)
}
