package rangerun

import (
	"os"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/boottime"
)

// trySlot takes a slot if one is free. Requests that wait for a slot come first.
func (r *Runner) trySlot() bool {
	select {
	case r.Slots <- struct{}{}:
		return true
	default:
		return false
	}
}

// yield is called between batches. It lets the node serve other requests while functions occupy all cores.
func (r *Runner) yield() {
	if len(r.Slots) == cap(r.Slots) {
		r.poller.poll()
	}
}

// pollEvery is how long functions may keep the node from noticing network traffic.
const pollEvery = 500 * time.Microsecond

// poller makes the Go scheduler poll the network. While every processor has a runnable goroutine, the scheduler does that
// only every 10 ms, and runtime.Gosched does not change it. So one goroutine waits for a pipe instead, which only the
// network poller can end.
type poller struct {
	mu   sync.Mutex
	last time.Time
	r, w *os.File // created on first use
}

// poll ignores errors, because only latency depends on it.
func (p *poller) poll() {
	if boottime.InFakeTime() || !p.mu.TryLock() { // a simulated network needs no poller
		return
	}
	defer p.mu.Unlock()
	if time.Since(p.last) < pollEvery {
		return
	}
	if p.r == nil {
		p.r, p.w, _ = os.Pipe()
	}
	if w := p.w; w != nil {
		go func() { // runs once the read blocks, unless a processor is idle anyway
			if _, err := w.Write([]byte{0}); err != nil {
				_ = w.Close()
			}
		}()
		_, _ = p.r.Read(make([]byte, 1))
	}
	p.last = time.Now()
}

func (p *poller) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.r != nil {
		_, _ = p.r.Close(), p.w.Close()
	}
}
