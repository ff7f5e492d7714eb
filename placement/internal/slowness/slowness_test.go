package slowness

import (
	"slices"
	"testing"

	"github.com/locuskv/locus/api/locuspb"
)

// world is a cluster whose latencies are in milliseconds. Regions are 250 ms apart.
type world struct {
	regions    string // a letter for each node
	unlabelled bool
	fromBirth  bool // the delays count as usual
	delay      func(a, b int) uint64
	syncs      map[int]uint64
	silent     map[int]bool

	judge    Judge
	verdicts [9]string
}

// of delays all links of some nodes.
func of(ms uint64, nodes ...int) func(a, b int) uint64 {
	return func(a, b int) uint64 {
		if slices.Contains(nodes, a) || slices.Contains(nodes, b) {
			return ms
		}
		return 0
	}
}

// across delays the links between two groups of nodes.
func across(x, y []int) func(a, b int) uint64 {
	return func(a, b int) uint64 { return min(of(400, x...)(a, b), of(400, y...)(a, b)) }
}

func (w *world) node(a int) Node {
	n := Node{Info: &locuspb.NodeInfo{StoreId: uint64(a + 1), Slow: w.verdicts[a]}}
	if !w.unlabelled {
		n.Info.Region = w.regions[a : a+1]
	}
	if w.silent[a] {
		return n
	}
	n.Speed = &locuspb.NodeSpeed{Sync: &locuspb.Latency{RecentUs: 1000 * (1 + w.syncs[a])}}
	for b := range w.regions {
		l := &locuspb.Latency{StoreId: uint64(b + 1), UsualUs: 1000}
		if w.regions[a] != w.regions[b] {
			l.UsualUs *= 250
		}
		l.RecentUs = l.UsualUs
		if w.delay != nil {
			l.RecentUs += 1000 * w.delay(a, b)
		}
		if w.fromBirth {
			l.UsualUs = l.RecentUs
		}
		if a != b {
			n.Speed.RoundTrips = append(n.Speed.RoundTrips, l)
		}
	}
	return n
}

// expect runs rounds, and then checks which nodes are slow.
func (w *world) expect(t *testing.T, rounds int, want ...int) {
	t.Helper()
	for range rounds {
		var nodes []Node
		for a := range w.regions {
			nodes = append(nodes, w.node(a))
		}
		if store, reason := w.judge.Round(nodes); store != 0 {
			w.verdicts[store-1] = reason
		}
	}
	for a, reason := range w.verdicts {
		if slices.Contains(want, a) != (reason != "") {
			t.Fatalf("the verdicts are %q, but the slow nodes are %v", w.verdicts, want)
		}
	}
}

func TestL48WhoIsSlow(t *testing.T) {
	const nine = "aaabbbccc"
	for name, tc := range map[string]struct {
		world
		slow []int
	}{
		"distant regions":        {world{regions: nine}, nil},
		"a lone distant node":    {world{regions: "aaaab"}, nil},
		"one node":               {world{regions: nine, delay: of(200, 4)}, []int{4}},
		"one of three":           {world{regions: "aaa", delay: of(200, 0)}, []int{0}},
		"one of three regions":   {world{regions: "abc", delay: of(1800, 0)}, []int{0}},
		"one of two":             {world{regions: "aa", delay: of(200, 0)}, nil},
		"a silent node":          {world{regions: "aaa", delay: of(3600, 0), silent: map[int]bool{0: true}}, []int{0}},
		"two of five":            {world{regions: "aaaaa", delay: of(800, 0, 1)}, []int{0, 1}},
		"below the floor":        {world{regions: "aaa", delay: of(90, 0), syncs: map[int]uint64{0: 45}}, nil},
		"all links":              {world{regions: "aabc", delay: of(800, 0, 1, 2, 3)}, nil},
		"one link":               {world{regions: "aaa", delay: across([]int{0}, []int{1})}, nil},
		"the uplink of a region": {world{regions: nine, delay: across([]int{0, 1, 2}, []int{3, 4, 5, 6, 7, 8})}, nil},
		"one disk":               {world{regions: "abc", syncs: map[int]uint64{1: 60}}, []int{1}},
		"most disks":             {world{regions: "abc", syncs: map[int]uint64{1: 200, 2: 500}}, nil},
		"only a minority":        {world{regions: "aaa", delay: of(200, 0), syncs: map[int]uint64{1: 200}}, []int{0}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, unlabelled := range []bool{false, true} {
				w := tc.world
				w.unlabelled = unlabelled
				w.expect(t, slowAfter-1)
				w.expect(t, 3, tc.slow...)
				w.expect(t, 100, tc.slow...)
			}
		})
	}
}

func TestL48SiblingsShowANodeThatWasAlwaysSlow(t *testing.T) {
	w := world{regions: "aaabbbccc", delay: of(200, 4), fromBirth: true}
	w.expect(t, slowAfter, 4)
}

func TestVerdictsDoNotFlap(t *testing.T) {
	w := world{regions: "aaa"}
	for range 10 {
		w.delay = of(500, 0)
		w.expect(t, 5)
		w.delay = nil
		w.expect(t, 5)
	}
	for _, wait := range []int{recoverAfter, 2 * recoverAfter} {
		w.delay = of(110, 0)
		w.expect(t, slowAfter, 0)
		w.delay = of(90, 0)
		w.expect(t, 100, 0)
		w.delay, w.silent = nil, map[int]bool{0: true}
		w.expect(t, 100, 0)
		w.silent = nil
		w.expect(t, wait-1, 0)
		w.expect(t, 1)
	}
}
