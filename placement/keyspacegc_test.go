package placement

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// heldEraser keeps the steps of deletions until the test ends them.
type heldEraser struct {
	spans []keys.Span
	done  []func(bool, error)
}

func (e *heldEraser) Erase(span keys.Span, _ uint64, done func(bool, error)) {
	e.spans, e.done = append(e.spans, span), append(e.done, done)
}

// dropAll drops keyspaces, and waits until their deletion is due.
func (o *oneStore) dropAll(names ...string) {
	for _, name := range names {
		o.DropKeyspace(&locuspb.DropKeyspaceRequest{Name: name}, func(error) {})
	}
	for until := o.now + o.core.o.DropDelay; o.now+150*time.Millisecond < until; {
		o.round()
	}
}

func TestL37OneRangeAtATimeForEachNode(t *testing.T) {
	o, e := newOneStore(t, newTable()), &heldEraser{}
	o.core.o.Eraser = e
	o.createSplit("large", 0, 8)
	o.dropAll("large")
	for _, name := range []string{"2", "3"} {
		store, err := o.join("n"+name, "a"+name)
		require.NoError(t, err)
		o.beat(store, 1)
	}
	o.now += 150 * time.Millisecond
	o.Tick()
	o.Tick()
	require.Len(t, e.spans, 3)
	require.Equal(t, e.spans[0].End, e.spans[1].Start)
	require.Equal(t, e.spans[1].End, e.spans[2].Start)
}

func TestL37ASlowStepIsFollowedByAPause(t *testing.T) {
	o, e := newSharedStore(t, newTable()), &heldEraser{}
	o.core.o.Eraser = e
	o.createSplit("large", 0, 1)
	o.dropAll("large")
	o.round()
	o.now += 400 * time.Millisecond
	e.done[0](true, nil)
	o.round()
	o.round()
	require.Len(t, e.spans, 1)
	o.round()
	require.Len(t, e.spans, 2)
}

func TestL37ATickDoesNotGrowWithTheDroppedKeyspaces(t *testing.T) {
	for _, n := range []int{12, 120} {
		rec := newTable()
		o := newSharedStore(t, rec)
		var names []string
		for i := range n {
			names = append(names, fmt.Sprint("k", i))
			o.createSplit(names[i], 0, 1)
		}
		o.dropAll(names...)
		o.round()
		require.Len(t, rec.erase, deleteSteps)
		o.rounds(n, func() bool { return len(o.core.cat.dropped) == 0 })
		require.Len(t, rec.erase, n)
	}
}

func TestL37AnUnavailableRangeHoldsUpNoOther(t *testing.T) {
	rec := newTable()
	o := newSharedStore(t, rec)
	first := o.createSplit("large", 0, 4)[0]
	all := o.ranges
	o.ranges = nil
	for _, r := range all {
		if r != first {
			o.ranges = append(o.ranges, r)
		}
	}
	o.dropAll("large")
	for range 20 {
		o.round()
	}
	require.Len(t, rec.erase, 3)
	require.Len(t, o.core.cat.dropped, 1)
	o.ranges = all
	o.rounds(20, func() bool { return len(o.core.cat.dropped) == 0 })
	require.Len(t, rec.erase, 4)
}
