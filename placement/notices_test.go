package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/internal/ids"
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

// TestNoticesAreBounded lets a hundred stores die within a second. Without a pause between notices, each would have its
// own.
func TestNoticesAreBounded(t *testing.T) {
	b := started(t, newTable())
	var told []Notice
	b.core.o.OnNotice = func(n Notice) { told = append(told, n) }
	for i := range 100 {
		if _, err := b.join(fmt.Sprintf("n%d", i+2), fmt.Sprintf("a%d", i+2)); err != nil {
			t.Fatal(err)
		}
	}
	clock := uint64(1)
	pass := func(d time.Duration) {
		for end := b.now + d; b.now < end; b.now += 100 * time.Millisecond {
			clock++
			b.beat(1, clock, bootstrapped(1)...)
			b.Tick()
		}
	}
	for i := range 100 {
		b.beat(uint64(i+2), 1)
		if i%10 == 0 {
			pass(100 * time.Millisecond)
		}
	}
	pass(10 * time.Second)
	if len(told) > 0 {
		t.Fatalf("notices of a healthy cluster: %v", told)
	}
	pass(10 * time.Minute)
	named, more := 0, 0
	for _, n := range told {
		if n.Kind != StoresDead {
			t.Errorf("notice %s", noticeText(n))
		}
		named, more = named+len(n.Stores), more+n.More
	}
	if len(told) > 2 || named > 2*maxNamed || named+more != 100 {
		t.Errorf("%d notices name %d stores and count %d more", len(told), named, more)
	}
}
