// Package alerts collects what only a node itself can know about its health: the shared limits that are nearly reached
// on it, whether its heartbeats are answered, and the other nodes that it cannot reach. The node sends the result with
// each heartbeat, for `locus status`, and exports it as metrics.
package alerts

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/share"
)

const (
	// unansweredAfter is longer than the placement driver takes to move to another node.
	unansweredAfter = 5 * time.Second
	// cutOffAfter is longer than the driver takes to suspect a node that has stopped, which is then not reported here.
	cutOffAfter = 10 * time.Second
	// maxLimits bounds the limits in a heartbeat.
	maxLimits = 16
	// logEvery bounds the lines about one limit in the log.
	logEvery = 10 * time.Minute
	// fullFor is how long a range counts as full after a refusal. Tasks and messages that wait for room try more often.
	fullFor = 15 * time.Second
)

// Board has the sources of a node's alerts. Its zero value has none. It is safe for concurrent use.
type Board struct {
	mu      sync.Mutex
	sources []func() []share.Usage
	cutOff  map[uint64]time.Time // since when each store cannot be reached
	logged  map[string]time.Time // by the name of the limit
	full    sighting             // of the range that last refused a task or a message
	backlog sighting             // of the procedure whose tasks were last far behind

	mappings []share.Usage // as of the last count; empty if the system has no such limit
}

// sighting is a Usage that is reported for fullFor after it was seen.
type sighting struct {
	share.Usage
	at time.Time
}

// Backlog implements raftstore.Options.OnBacklog.
func (b *Board) Backlog(function string, waiting int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := int64(waiting)
	b.backlog = sighting{share.Usage{Name: share.Backlog, Object: function, Used: n, Max: n}, time.Now()}
}

// RangeFull implements raftstore.Options.OnFull.
func (b *Board) RangeFull(id ids.RangeID, used, limit int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	object := fmt.Sprintf("range %d", id)
	b.full = sighting{share.Usage{Name: share.HeldBytes, Object: object, Used: used, Max: limit}, time.Now()}
}

// Watch adds a source of limits. It is called about once a second, so it must be quick.
func (b *Board) Watch(source func() []share.Usage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sources = append(b.sources, source)
}

// Limits returns the use of all limits.
func (b *Board) Limits() (all []share.Usage) {
	b.mu.Lock()
	sources := b.sources
	all = append(all, b.mappings...)
	for _, s := range []sighting{b.full, b.backlog} {
		if time.Since(s.at) < fullFor {
			all = append(all, s.Usage)
		}
	}
	b.mu.Unlock()
	for _, source := range sources {
		all = append(all, source()...)
	}
	return all
}

// Report returns the alerts for a heartbeat, or nil if there are none. unanswered is the time since the last answer of
// the placement driver, and unreachable are the live stores to which the node has no connection at present.
func (b *Board) Report(unanswered time.Duration, unreachable []uint64, log *slog.Logger) *locuspb.NodeAlerts {
	near := slices.DeleteFunc(b.Limits(), func(u share.Usage) bool { return !u.Reported() })
	slices.SortStableFunc(near, func(x, y share.Usage) int { return cmp.Compare(y.Fullness(), x.Fullness()) })
	b.mu.Lock()
	defer b.mu.Unlock()
	a := &locuspb.NodeAlerts{CutOff: b.noteUnreachable(unreachable)}
	if unanswered >= unansweredAfter {
		a.UnansweredMs = unanswered.Milliseconds()
	}
	for _, u := range near[:min(len(near), maxLimits)] {
		// Every user can read the report, so the name of the owner goes only into the log.
		a.Limits = append(a.Limits, &locuspb.LimitUse{Name: u.Name, Object: u.Object, Used: u.Used, Max: u.Max, TopUsed: u.TopUsed, TopMax: u.TopMax})
		b.logOnce(u, log)
	}
	if a.UnansweredMs == 0 && len(a.CutOff) == 0 && len(a.Limits) == 0 {
		return nil
	}
	return a
}

// CutOff returns the number of live stores that the node has not reached for some time.
func (b *Board) CutOff() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.lasting())
}

// noteUnreachable returns those of the stores that have been unreachable for cutOffAfter.
func (b *Board) noteUnreachable(stores []uint64) []uint64 {
	since := make(map[uint64]time.Time, len(stores))
	for _, s := range stores {
		since[s] = cmp.Or(b.cutOff[s], time.Now())
	}
	b.cutOff = since
	return b.lasting()
}

func (b *Board) lasting() []uint64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.cutOff)), func(s uint64) bool { return time.Since(b.cutOff[s]) < cutOffAfter })
}

func (b *Board) logOnce(u share.Usage, log *slog.Logger) {
	if last, ok := b.logged[u.Name]; ok && time.Since(last) < logEvery {
		return
	}
	if b.logged == nil {
		b.logged = make(map[string]time.Time)
	}
	b.logged[u.Name] = time.Now()
	if u.Name == share.Memory {
		log.Warn("the node is over its memory budget", "used", u.Used, "budget", u.Max)
		return
	}
	log.Warn("a shared limit is nearly reached", "limit", u.Name, "of", u.Object, "used", u.Used, "max", u.Max, "largest_owner", u.Top, "its_use", u.TopUsed)
}
