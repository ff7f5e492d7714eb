// Package activity knows what the clients of one node are doing: their connections, and the queries, calls and watches
// on them. It lists these, and ends them by their ids.
//
// Everything belongs to a Conn, which has a lock of its own. A get or a put only increments its connection's counter.
// The id of a call or a watch follows from its user and from what the client sends, so it is the same on all nodes and
// in all attempts. The package checks no permissions.
//
// Lock order: Registry.mu, then Conn.mu.
package activity

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
)

const (
	// period is the interval of sweep.
	period = 10 * time.Second
	// The ids of what was ended are refused for so long. A call is retried at once, but a watch asks again only when its
	// consumer has caught up.
	refuseCalls, refuseWatches = 5 * time.Minute, time.Hour
	// maxRefusals bounds those ids. Beyond it, arbitrary ones are forgotten.
	maxRefusals = 1 << 16
)

// Registry has the activities of one node. It is safe for concurrent use.
type Registry struct {
	store    ids.StoreID
	keyspace func(ids.KeyspaceID) (string, keys.Layout, bool)
	// refusesCalls spares calls the computation of their ids while mu.refusals has no call.
	refusesCalls atomic.Bool

	mu struct {
		sync.Mutex
		conns    map[*Conn]struct{}
		refusals map[string]refusal // by id
		// earlier and recent count the requests of each owner in the previous period, which began at since, and in this one.
		earlier, recent map[string]uint64
		since, swept    time.Time
	}
}

type refusal struct {
	err   error
	until time.Time
}

// New returns the registry of a store, which needs a call of Run. keyspace looks up a name and a layout.
func New(store ids.StoreID, keyspace func(ids.KeyspaceID) (string, keys.Layout, bool)) *Registry {
	r := &Registry{store: store, keyspace: keyspace}
	r.mu.conns = map[*Conn]struct{}{}
	r.mu.refusals = map[string]refusal{}
	r.mu.recent = map[string]uint64{}
	r.mu.since, r.mu.swept = time.Now(), time.Now()
	return r
}

// Run measures the rates of requests and forgets what is over, until ctx ends.
func (r *Registry) Run(ctx context.Context) {
	for tick := time.Tick(period); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			r.sweep(time.Now())
		}
	}
}

func (r *Registry) sweep(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for c := range r.mu.conns {
		r.collect(c)
		c.forgetWatches()
	}
	r.mu.earlier = r.mu.recent
	r.mu.recent = map[string]uint64{}
	r.mu.since = r.mu.swept
	r.mu.swept = now
	calls := false
	maps.DeleteFunc(r.mu.refusals, func(id string, f refusal) bool {
		calls = calls || KindOf(id) == api.ActivityCall
		return now.After(f.until)
	})
	r.refusesCalls.Store(calls)
}

// collect counts the new requests of a connection for its owner. REQUIRES: r.mu.
func (r *Registry) collect(c *Conn) {
	if n := c.requests.Load(); n > c.collected && c.isClient() {
		r.mu.recent[c.owner()] += n - c.collected
		c.collected = n
	}
}

// End ends the activities with some ids that this node has.
//
// Rule U20: What was ended stays ended, and claims nothing about its effect.
// Every node refuses further requests with the id of a call or a watch that was ended, with an error that no client
// retries. The attempt of a call that is running is only interrupted: it gives its usual answer, so a call that has
// committed returns its result. If that answer leaves the outcome open, the refusal of the retry makes it ambiguous
// (rule B6).
//
// Without it: the client repeats the call or resumes the watch on the next leaseholder. Or a caller is told that its
// call has failed, and submits it again, although it was in the log.
//
// Tests: TestU20AnEndedCallKeepsItsAnswer, TestU20AnEndedWatchIsRefused; in internal/suites/permissions,
// TestU20EndingActivities.
func (r *Registry) End(ids []string, by string) {
	chosen := make(map[string]error, len(ids))
	r.mu.Lock()
	for _, id := range ids {
		chosen[id] = &api.EndedError{ID: id, By: by}
		switch KindOf(id) {
		case api.ActivityCall:
			r.refuse(id, chosen[id], refuseCalls)
			r.refusesCalls.Store(true)
		case api.ActivityWatch:
			r.refuse(id, chosen[id], refuseWatches)
		}
	}
	conns := slices.Collect(maps.Keys(r.mu.conns))
	r.mu.Unlock()
	for _, c := range conns { // a request registers before it looks for a refusal, so none escapes both
		c.end(chosen)
	}
}

// REQUIRES: r.mu.
func (r *Registry) refuse(id string, err error, d time.Duration) {
	for other := range r.mu.refusals {
		if len(r.mu.refusals) < maxRefusals {
			break
		}
		delete(r.mu.refusals, other)
	}
	r.mu.refusals[id] = refusal{err, time.Now().Add(d)}
}

// refusalOf returns the error with which an activity was ended, or nil.
func (r *Registry) refusalOf(it *item) error {
	id := it.id()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.refusals[id].err
}

// KindOf returns the kind of the activity with an id.
func KindOf(id string) string {
	kind, _, _ := strings.Cut(id, "-")
	return kind
}

// item describes an activity. It does not change once it is registered.
type item struct {
	kind, owner, what string
	session           []byte // with number, it identifies the activity among those of its user
	number            uint64
	began             time.Time
	key               []byte // a global key in its keyspace
	detail            []byte // nil for a call, whose key is shown
}

// digest identifies the activity. It includes the user, so that nobody can give a request the id of another user's.
// Other owners are left out, because a client's host differs between direct and tunneled connections.
func (it *item) digest() uint64 {
	b := append(binary.BigEndian.AppendUint64(make([]byte, 0, 96), it.number), it.session...)
	if share.IsUser(it.owner) {
		b = append(b, it.owner...)
	}
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:])
}

func (it *item) id() string {
	return it.kind + "-" + hex.EncodeToString(binary.BigEndian.AppendUint64(nil, it.digest()))
}
