package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

func noticeText(n Notice) string {
	text := [...]string{"dead", "back", "lost", "regained"}[n.Kind]
	for _, s := range n.Stores {
		text += fmt.Sprintf(" s%d", s.StoreId)
	}
	if n.More > 0 {
		text += fmt.Sprintf(" and %d", n.More)
	}
	return text
}

// TestLostMajorities kills the driver's store and another one at once, so that ranges lose their majority whose leaders
// never reported to the next driver. Its counts must be right nevertheless, it gives one notice for each event, and the
// drivers that follow it repeat none.
func TestLostMajorities(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.fiveNodes()
		w.run(5 * time.Second)
		w.told = nil
		driver := w.home
		other := driver%5 + 1
		w.kill(driver)
		w.kill(other)
		w.run(200 * time.Millisecond)
		for _, deposed := range w.zombies { // one that went on would give the notice itself
			deposed.Stop()
		}
		lost := func() (n int) {
			for _, r := range w.ranges {
				if !w.quorumUp(r) {
					n++
				}
			}
			return n
		}
		w.must(60*time.Second, "the stores to be dead", func() bool {
			a, b := w.of(driver), w.of(other)
			return a != nil && b != nil && a.State == "dead" && b.State == "dead"
		})
		w.run(20 * time.Second) // repairs
		for range 3 {
			status, err := w.driver.Status()
			if err != nil {
				w.fail("no status: %v", err)
			}
			if n := uint64(lost()); status.Ranges != uint64(len(w.ranges)) || status.Unavailable != n || status.Underreplicated != n {
				w.fail("%d of %d ranges are lost, and the status is %v", n, len(w.ranges), status)
			}
			for _, id := range []ids.StoreID{driver, other} {
				replicas := 0
				for _, r := range w.ranges {
					if _, has := r.desc.On(id); has {
						replicas++
					}
				}
				if got := w.of(id).Replicas; got != uint64(replicas) {
					w.fail("%s has %d replicas, and the driver says %d", id, replicas, got)
				}
			}
			w.depose()
			w.run(15 * time.Second)
		}
		w.checkTold("dead", driver, other)
		if notices := w.toldOf("lost"); len(notices) > 2 || (len(notices) > 0) != (lost() > 0) {
			w.fail("%d ranges are lost, and the notices are %q", lost(), w.told)
		}
		w.told = nil
		w.revive(driver)
		w.revive(other)
		w.run(time.Minute)
		w.checkTold("back", driver, other)
		if len(w.toldOf("lost"))+len(w.toldOf("dead")) > 0 {
			w.fail("after the return: notices %q", w.told)
		}
	})
}

// toldOf lists the notices of a kind, as noticeText names it.
func (w *world) toldOf(kind string) []string {
	return slices.DeleteFunc(slices.Clone(w.told), func(text string) bool { return !strings.HasPrefix(text, kind) })
}

// checkTold checks that the notices of a kind name each of the given stores once, and no other.
func (w *world) checkTold(kind string, stores ...ids.StoreID) {
	var got, want []string
	for _, text := range w.toldOf(kind) {
		got = append(got, strings.Fields(text)[1:]...)
	}
	for _, id := range stores {
		want = append(want, id.String())
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		w.fail("%s should be told of %q once, and the notices are %q", kind, want, w.told)
	}
}

// The heartbeats of an overloaded node are late, also those to the driver that runs on it. That is no lost majority.
func TestTheDriverDoesNotMissItsOwnNode(t *testing.T) {
	for name, before := range map[string]func(*bench){
		"the first report is late": func(*bench) {},
		"a later one is late":      func(b *bench) { b.beat(1, 1, bootstrapped(1)...) },
	} {
		t.Run(name, func(t *testing.T) {
			b := started(t, newTable())
			b.core.o.OnNotice = func(n Notice) { t.Errorf("after %v: the notice %q", b.now, noticeText(n)) }
			for _, r := range bootstrapped(1) {
				d, err := api.DescriptorFromProto(r.Descriptor_)
				require.NoError(t, err)
				b.Remember([]*topology.Descriptor{d})
			}
			before(b)
			for b.now < time.Minute {
				b.now += time.Second
				b.Tick()
				if b.CheckNodesReported() != nil { // the node answers with its own view
					continue
				}
				s, err := b.Status()
				require.NoError(t, err)
				require.Zero(t, s.FaultTolerance.WithoutMajority, "after %v", b.now)
				require.EqualValues(t, 1, s.LiveNodes)
			}
			b.beat(1, 2, bootstrapped(1)...)
			require.NoError(t, b.CheckNodesReported())
		})
	}
}

// A driver that gets no heartbeat at all, not even from its own node, knows nothing about the others.
func TestADriverThatHearsNobodyGivesNoNotice(t *testing.T) {
	b := started(t, newTable())
	var told []string
	b.core.o.OnNotice = func(n Notice) { told = append(told, noticeText(n)) }
	_, err := b.join("n2", "a2")
	require.NoError(t, err)
	all := report(ids.SystemRange, keys.Span{}, 5, 1, 1, 1, 2)
	b.beat(1, 1, all)
	b.beat(2, 1)
	for range 10 {
		b.now += time.Second
		b.Tick()
	}
	require.Empty(t, told)

	b.beat(1, 2, all)
	b.Tick()
	require.Equal(t, []string{"lost s2"}, told)
}
