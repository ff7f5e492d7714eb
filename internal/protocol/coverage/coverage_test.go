package coverage

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

const stores, letters = 5, 12

// letter returns a boundary of the test's ranges. The first and the last are unbounded.
func letter(i int) []byte {
	if i == 0 || i == letters {
		return nil
	}
	return []byte{'a' + byte(i)}
}

func descriptor(from, to int, voters ...ids.StoreID) *topology.Descriptor {
	d := &topology.Descriptor{Span: keys.Span{Start: letter(from), End: letter(to)}}
	for _, store := range voters {
		d.Replicas = append(d.Replicas, topology.Replica{Store: store, Role: topology.Voter})
	}
	return d
}

func reportOf(settled ...*topology.Descriptor) *Report {
	var b Builder
	for i, d := range settled {
		b.Put(ids.RangeID(i), d)
	}
	return b.Report()
}

// After any changes, a report has exactly the keys of the settled descriptors, in as few spans as possible. The
// descriptors may overlap, as they do during a split.
func TestReportFollowsChanges(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var b Builder
	var settled [4]*topology.Descriptor
	for range 2000 {
		id, from := rng.IntN(len(settled)), rng.IntN(letters)
		settled[id] = nil
		if rng.IntN(3) > 0 {
			settled[id] = descriptor(from, from+1+rng.IntN(letters-from), 1, ids.StoreID(2+rng.IntN(2)))
		}
		b.Put(ids.RangeID(id), settled[id])
		want, got := map[string]bool{}, map[string]bool{}
		for at := range letters {
			for _, d := range settled {
				if d != nil && d.Span.Contains(letter(at)) {
					want[fmt.Sprint(at, d.Replicas[1].Store)] = true
				}
			}
			for _, c := range b.Report().Coverage {
				for i, s := range c.Spans {
					require.True(t, i == 0 || string(c.Spans[i-1].End) < string(s.Start), "%v", c)
					if api.SpanFromProto(s).Contains(letter(at)) {
						got[fmt.Sprint(at, ids.StoreID(c.Voters[1]))] = true
					}
				}
			}
		}
		require.Equal(t, want, got)
	}
}

func answer(store ids.StoreID, settled ...*topology.Descriptor) *locuspb.StoreClockResponse {
	r := reportOf(settled...)
	return &locuspb.StoreClockResponse{StoreId: uint64(store), Clock: uint64(store), Digest: r.Digest, Coverage: r.Coverage}
}

// The stores have unrelated opinions about the ranges. A key is covered exactly if a majority of some voters agree.
func TestC13AMajorityOfOneSetOfVoters(t *testing.T) {
	sets := [][]ids.StoreID{{1, 2, 3}, {3, 2, 1}, {3, 4, 5}, {1, 2, 3, 4}, {5}, {2, 4}}
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		opinions, warm := map[ids.StoreID][]*topology.Descriptor{}, &Round{Index: &Index{}}
		for store := ids.StoreID(1); store <= stores; store++ {
			for from := 0; from < letters; {
				to, voters := min(letters, from+1+rng.IntN(8)), sets[rng.IntN(1+rng.IntN(len(sets)))]
				if slices.Contains(voters, store) {
					opinions[store] = append(opinions[store], descriptor(from, to, voters...))
				}
				from = to
			}
			warm.Add(store, answer(store, opinions[store]...))
		}
		round, votes := &Round{Index: warm.Index}, map[string]int{}
		covered := make([]bool, letters)
		wanted := []keys.Span{{End: letter(4)}, {Start: letter(6)}}
		for _, i := range rng.Perm(stores) {
			store := ids.StoreID(i + 1)
			resp := answer(store, opinions[store]...)
			resp.Coverage = nil // it is known
			round.Add(store, resp)
			gaps := round.Gaps(wanted)
			for at := range letters {
				for _, d := range opinions[store] {
					if d.Span.Contains(letter(at)) {
						name := fmt.Sprint(at, reportOf(d).Coverage[0].Voters)
						votes[name]++
						covered[at] = covered[at] || 2*votes[name] > len(d.Replicas)
					}
				}
				contains := func(s keys.Span) bool { return s.Contains(letter(at)) }
				require.Equal(t, !covered[at] && slices.ContainsFunc(wanted, contains), slices.ContainsFunc(gaps, contains),
					"seed %d, letter %d, gaps %v", seed, at, gaps)
			}
			require.False(t, round.Covers(wanted) && len(gaps) > 0, "seed %d", seed)
		}
	}
}

func TestARoundEndsWithAMajority(t *testing.T) {
	all, d := []keys.Span{{}}, descriptor(0, letters, 1, 2, 3)
	round := &Round{Index: &Index{}}
	round.Add(1, answer(1, d))
	require.False(t, round.Covers(all))
	round.Add(2, answer(1, d))
	require.False(t, round.Covers(all), "store 1 has answered at the address of store 2")
	round.Add(3, answer(3, d))
	require.True(t, round.Covers(all))
	require.EqualValues(t, 3, round.Clock)

	next := &Round{Index: round.Index}
	next.Add(1, answer(1, d))
	require.False(t, next.Covers(all), "the report of store 3 counts only with its answer")
	next.Add(3, answer(3, descriptor(0, 3, 1, 2, 3)))
	require.Equal(t, []keys.Span{{Start: letter(3)}}, next.Gaps(all))
}
