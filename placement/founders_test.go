package placement

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// keepsHistory says whether a range executes an operator that removes replicas (rule C9): another replica that stays
// must be readable as far back, within the retention window. If the driver has waived that (Operator.repair), one must
// be readable from the time on at which the range's keyspace was requested.
func (w *world) keepsHistory(r *simRange, op *locuspb.Operator) bool {
	start := max(0, w.now-w.window)
	kept, lost := never, never
	for _, rep := range r.desc.Replicas {
		oldest := max(r.oldest[rep.ID], start)
		if slices.Contains(givenUpBy(op), uint64(rep.ID)) {
			if w.stores[rep.Store].up {
				lost = min(lost, oldest)
			}
		} else if w.stores[rep.Store].up {
			kept = min(kept, oldest)
		}
	}
	id, ok := keys.KeyspaceOf(r.desc.Span.Start)
	founded, exists := w.founded[id]
	if op.Repair && kept > lost && ok && (!exists && r.desc.Span.End != nil || exists && kept > founded) {
		w.fail("%v loses history of %s: the others can be read from %s on, and its keyspace is from %s", op, r.desc, kept, founded)
	}
	return op.Repair || kept <= lost
}

// never is later than any time of a simulation.
const never = 1000 * time.Hour

// noteKeyspace notes when a keyspace is recorded first. Nobody can use it before.
func (w *world) noteKeyspace(m *locuspb.Mutation) {
	var ks locuspb.Keyspace
	if w.founded == nil || !bytes.HasPrefix(m.Key, recordKey(prefixKeyspace)) || proto.Unmarshal(m.Value, &ks) != nil {
		return
	}
	if _, known := w.founded[ids.KeyspaceID(ks.Id)]; !known {
		w.founded[ids.KeyspaceID(ks.Id)] = w.now
	}
}

// TestNewKeyspacesAreEven creates keyspaces in a new cluster, whose first store alone has history from before the
// others joined. Without founders, that store would keep a replica of every range for a retention window.
func TestNewKeyspacesAreEven(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.window, w.founded = 10*time.Minute, map[ids.KeyspaceID]time.Duration{}
		for i := 2; i <= 5; i++ {
			w.join(fmt.Sprintf("node-%d", i))
		}
		w.must(30*time.Second, "three voters everywhere", func() bool { return len(w.stores) == 5 && w.replicated(3) })
		w.run(time.Duration(w.rng.IntN(30)) * time.Second)
		created := 0
		for i := range 30 {
			w.create(&locuspb.CreateKeyspaceRequest{Name: fmt.Sprintf("k%d", i)}, func(ks *locuspb.Keyspace) { created++ })
			if w.rng.IntN(2) == 0 {
				w.must(20*time.Second, "the keyspace", func() bool { return created > i })
			}
		}
		w.must(30*time.Second, "the keyspaces", func() bool { return created == 30 })
		w.must(time.Minute, "even counts of replicas", func() bool { return w.voterSpread() <= 2 })
		w.must(time.Minute, "three voters everywhere", func() bool { return w.replicated(3) })
	})
}

// voterSpread is the difference between the largest and the smallest number of voters on a store.
func (w *world) voterSpread() int {
	var counts []int
	for id := range w.stores {
		n := 0
		for _, r := range w.ranges {
			if rep, has := r.desc.On(id); has && rep.Role == topology.Voter {
				n++
			}
		}
		counts = append(counts, n)
	}
	return slices.Max(counts) - slices.Min(counts)
}
