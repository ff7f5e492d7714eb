package flow

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

var three = &topology.Descriptor{Replicas: []topology.Replica{
	{ID: 1, Store: 1, Role: topology.Voter}, {ID: 2, Store: 2, Role: topology.Voter}, {ID: 3, Store: 3, Role: topology.Voter},
}}

type clock struct {
	now    time.Duration
	timers []func()
}

func (k *clock) controller() *Controller {
	return NewController(1, func() time.Duration { return k.now }, func(_ time.Duration, f func()) { k.timers = append(k.timers, f) })
}

func (k *clock) pass(d time.Duration) {
	due := k.timers
	k.now, k.timers = k.now+d, nil
	for _, f := range due {
		f()
	}
}

// TestRates offers 20 MiB within a second, and counts the KiB that are admitted.
func TestRates(t *testing.T) {
	const all = 20_000
	for name, tc := range map[string]struct {
		health        [3]Health
		bulk, regular int
	}{
		"no pressure":        {[3]Health{}, all, all},
		"some pressure":      {[3]Health{{Pressure: 0.25}}, 8192, all},
		"high pressure":      {[3]Health{{Pressure: 0.75}}, 128, 2896},
		"full pressure":      {[3]Health{{Pressure: 1}}, 128, 128},
		"one slow follower":  {[3]Health{{}, {Pressure: 1}}, 128, all},
		"two slow followers": {[3]Health{{}, {Pressure: 1}, {Pressure: 0.75}}, 128, 2896},
		"a stalled follower": {[3]Health{{}, {Pressure: 1, Stalled: true}}, all, all},
	} {
		for class, want := range map[Class]int{Bulk: tc.bulk, Regular: tc.regular} {
			var k clock
			c, admitted := k.controller(), 0
			for i, h := range tc.health {
				c.Report(ids.StoreID(i+1), h)
			}
			for range 100 {
				for range all / 100 {
					c.Admit(three, Write{Class: class, Bytes: 1 << 10, Start: func() { admitted++ }})
				}
				k.pass(quantum)
			}
			require.InEpsilon(t, want, admitted, 0.03, "%s, class %d", name, class)
		}
	}
}

func TestQueueIsBoundedAndOrdered(t *testing.T) {
	var k clock
	c := k.controller()
	c.Report(2, Health{Pressure: 1})
	var started []int
	admit := func(i int, patient bool) bool {
		return c.Admit(three, Write{Class: Bulk, Bytes: 100 << 10, Patient: patient, Start: func() { started = append(started, i) }})
	}
	require.Equal(t, []bool{true, true, true, false, true}, []bool{admit(0, false), admit(1, false), admit(2, false), admit(3, false), admit(4, true)})
	require.Equal(t, []int{0}, started)

	k.now += healthLifetime + 1 // store 2 has died
	c.Report(1, Health{})
	k.pass(quantum)
	require.Equal(t, []int{0, 1, 2, 4}, started)
	require.False(t, c.Limiting())
	require.Empty(t, k.timers)
}
