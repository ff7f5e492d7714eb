package httpdoor

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/text/duration"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/server/doors"
)

// maxWait bounds the field wait. A client that has gone without closing its connection is noticed no sooner.
const maxWait = 10 * time.Minute

// duration takes a duration that is not negative; 0 if it is not given.
func (o *object) duration(name string) time.Duration {
	text, given := o.text(name)
	d, err := duration.Parse(text)
	if given && (err != nil || d < 0) {
		o.must(name, "a duration such as 30s or 1h30m")
	}
	return d
}

func (o *object) wait() time.Duration {
	d := o.duration("wait")
	if d > maxWait {
		o.must("wait", "at most 10m")
	}
	return d
}

// longPoll runs a request that may wait. It then counts as a stream, so it is bounded and ends when the node stops.
func (d *Door) longPoll(r *http.Request, wait time.Duration, run func(context.Context) error) error {
	if wait == 0 {
		return run(r.Context())
	}
	caller := CallerOf(r)
	ctx, end, err := d.streams.begin(r.Context(), caller.Delegation(), doors.ClaimantOf(caller), 1)
	if err != nil {
		return err
	}
	defer end()
	if err = run(ctx); ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return cmp.Or(caller.Check(), context.Cause(ctx))
	}
	return err
}

// polls lets the claims that wait for a queue share a watch. A watch has the permissions of its client, so each user has
// its own. The zero value is ready.
type polls struct {
	mu   sync.Mutex
	open map[pollKey]*poll
}

type pollKey struct {
	db *client.DB
	queue.Ref
}

type poll struct {
	q      *queue.Queue
	claims int
}

// join takes over q, and returns a handle with its options that shares the watch. The caller must call leave.
func (p *polls) join(db *client.DB, q *queue.Queue) (_ *queue.Queue, leave func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := pollKey{db, q.Ref()}
	if p.open == nil {
		p.open = make(map[pollKey]*poll)
	}
	shared := p.open[key]
	if shared == nil {
		shared = &poll{q: q}
		p.open[key] = shared
	} else {
		q.Close()
	}
	shared.claims++
	return q.Sharing(shared.q), func() {
		p.mu.Lock()
		shared.claims--
		last := shared.claims == 0
		if last {
			delete(p.open, key)
		}
		p.mu.Unlock()
		if last {
			shared.q.Close()
		}
	}
}
