package rangesize

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// model is a keyspace whose ranges all split and merge at once, by the count from before.
type model struct {
	sizes          []uint64
	nodes          int
	idle           bool
	splits, merges int
}

func (m *model) settle(t *testing.T) {
	p := Policy{Small, Large}
	for range 100 {
		k := Keyspace{Ranges: len(m.sizes), Nodes: m.nodes, Upgraded: true}
		var next []uint64
		for i := 0; i < len(m.sizes); i++ {
			switch size := m.sizes[i]; {
			case size > p.SplitAbove(k):
				next = append(next, size/2, size-size/2)
				m.splits++
			case m.idle && i+1 < len(m.sizes) && size+m.sizes[i+1] < p.MergeBelow(k):
				i++
				next = append(next, size+m.sizes[i])
				m.merges++
			default:
				next = append(next, size)
			}
		}
		if slices.Equal(next, m.sizes) {
			return
		}
		m.sizes = next
	}
	t.Fatalf("the ranges on %d nodes keep changing: %v", m.nodes, m.sizes)
}

func TestRangesOfFiveGigabytes(t *testing.T) {
	random, ascending := &model{sizes: []uint64{0}, nodes: 3}, &model{sizes: []uint64{0}, nodes: 3}
	for range 5000 {
		for i := range random.sizes {
			random.sizes[i] += 1e6 / uint64(len(random.sizes))
		}
		random.settle(t)
		ascending.sizes[len(ascending.sizes)-1] += 1e6
		ascending.settle(t)
	}
	require.Len(t, random.sizes, 8)
	require.Len(t, ascending.sizes, 16)

	upgraded := &model{sizes: slices.Repeat([]uint64{5e9 / 64}, 64), nodes: 3, idle: true}
	upgraded.settle(t)
	require.Len(t, upgraded.sizes, 16)
}

// Equal ranges never both split and merge, and a node that joins and leaves again does not change them each time.
func TestL28SplitsAndMergesEnd(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		size := rng.Uint64N(Large >> rng.IntN(6))
		m := &model{sizes: slices.Repeat([]uint64{size}, 1+rng.IntN(70)), nodes: 1 + rng.IntN(9), idle: true}
		m.settle(t)
		require.Zero(t, min(m.splits, m.merges), "%+v", m)
		for i := range m.sizes {
			m.sizes[i] >>= rng.IntN(8) // deletes
		}
		m.settle(t)
		for round := range 3 {
			m.splits, m.merges = 0, 0
			for _, change := range []int{1, -1} {
				m.nodes += change
				m.settle(t)
			}
			if round == 2 {
				require.Zero(t, m.splits+m.merges, "%+v", m)
			}
		}
	}
}
