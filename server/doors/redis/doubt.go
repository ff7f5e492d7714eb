package redisdoor

import (
	"sync"
	"time"

	"github.com/locuskv/locus/internal/structures/redis"
)

// doubtFor ends the refusals on a connection that is so busy that its pipelines can't be told apart.
const doubtFor = time.Second

const errAfterDoubt = redis.Error("TRYAGAIN an earlier write of the pipeline may still take effect; nothing was done")

// doubt refuses the writes that a client has sent before it could know that an earlier one has an unknown outcome. That one
// may take effect later, after them (rule U40).
type doubt struct {
	mu    sync.Mutex
	since time.Time // when the outcome was found to be unknown; zero once the client can know that
	below uint64    // the number of the first command after that
}

func (d *doubt) begin() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.since = time.Now()
}

// lasts reports whether the commands that arrive now are affected.
func (d *doubt) lasts() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.since.IsZero()
}

// review is called with the number of a command before which the door has had to wait for the client.
func (d *doubt) review(next uint64, samePipeline bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.since.IsZero() || samePipeline && time.Since(d.since) < doubtFor {
		return
	}
	d.since, d.below = time.Time{}, next
}

// refuses reports whether the command with a number must not write.
func (d *doubt) refuses(number uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.since.IsZero() || number < d.below
}
