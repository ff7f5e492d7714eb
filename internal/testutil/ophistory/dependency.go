package ophistory

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/locuskv/locus/internal/base/lists"
)

// dependency is a reason why one transaction must precede another. checkCycles relies on the order of the constants.
type dependency uint8

const (
	onward     dependency = iota // leaves a junction, and continues the edge that entered it
	writeWrite                   // the second appended after the first
	writeRead                    // the second read the first one's append
	readWrite                    // the first read a list without the second one's append
	realTime                     // the first returned before the second was called
)

type edge struct {
	from, to int
	kind     dependency
	list     *list // nil for realTime and onward
}

// graph has the edges that leave each node. The first nodes are the transactions. The others are junctions: with one,
// "each of m transactions precedes each of n others" takes m+n edges instead of m*n.
type graph [][]edge

func (g graph) add(from, to int, kind dependency, l *list) {
	if from != to {
		g[from] = append(g[from], edge{from, to, kind, l})
	}
}

func (g *graph) junction() int {
	*g = append(*g, nil)
	return len(*g) - 1
}

// checkCycles looks for a cycle of dependencies. If there is one, it reports one with the fewest kinds of dependencies,
// because that names the weakest guarantee that is broken.
func (h *appendHistory) checkCycles() error {
	g := make(graph, len(h.ts))
	for _, l := range h.lists {
		h.addList(&g, l)
	}
	h.addRealTime(&g)
	if g.cycle(realTime) == nil {
		return nil
	}
	for most := writeWrite; ; most++ {
		if cycle := g.cycle(most); cycle != nil {
			return h.explain(g.shorten(cycle, most, len(h.ts)))
		}
	}
}

// addList adds the dependencies that follow from one key.
func (h *appendHistory) addList(g *graph, l *list) {
	// writers[i] follows the reads of length i.
	writers := make([]int, 0, len(l.order)+1)
	for _, n := range l.order {
		writers = append(writers, h.appends[n].writer)
	}
	writers = append(writers, h.addUnread(g, l))
	for i := 1; i < len(writers); i++ {
		g.add(writers[i-1], writers[i], writeWrite, l)
	}
	for _, r := range l.reads {
		if r.length > 0 {
			g.add(writers[r.length-1], r.reader, writeRead, l)
		}
		g.add(r.reader, writers[r.length], readWrite, l)
	}
}

// addUnread returns a node that precedes the writers of committed appends that nobody has read. These follow the longest
// read in an unknown order. But if one of the writers made that read too, it is the first of them, and serves as the node.
func (h *appendHistory) addUnread(g *graph, l *list) int {
	var first int
	kind := onward
	if i := slices.IndexFunc(l.reads, func(r listRead) bool { return r.length == len(l.order) && r.own != nil }); i >= 0 {
		first, kind = l.reads[i].reader, writeWrite
	} else {
		first = g.junction()
	}
	for _, n := range l.values {
		if a := h.appends[n]; !a.seen && h.counts[a.writer] {
			g.add(first, a.writer, kind, l)
		}
	}
	return first
}

// addRealTime adds a chain of junctions, one for each return of a committed transaction. Each transaction follows the
// last junction before its call.
func (h *appendHistory) addRealTime(g *graph) {
	var returned []int
	for i, t := range h.ts {
		if t.Outcome == Committed {
			returned = append(returned, i)
		}
	}
	slices.SortFunc(returned, func(a, b int) int { return cmp.Or(cmp.Compare(h.ts[a].Return, h.ts[b].Return), a-b) })
	first := len(*g)
	for _, i := range returned {
		j := g.junction()
		g.add(i, j, realTime, nil)
		g.add(max(first, j-1), j, onward, nil)
	}
	for i, t := range h.ts {
		before := sort.Search(len(returned), func(k int) bool { return h.ts[returned[k]].Return >= t.Call })
		if h.counts[i] && before > 0 {
			g.add(first+before-1, i, onward, nil)
		}
	}
}

// cycle returns a cycle of edges whose kinds are at most the given one, or nil. Its depth-first search has an explicit
// stack, because a path can be as long as the history.
func (g graph) cycle(most dependency) []edge {
	next := make([]int, len(g)) // by node: the number of its edges that were tried
	onPath := make([]bool, len(g))
	var path []edge
	for root := range g {
		path, onPath[root] = append(path, edge{from: -1, to: root}), true
		for len(path) > 0 {
			at := path[len(path)-1].to
			if next[at] == len(g[at]) {
				path, onPath[at] = path[:len(path)-1], false
				continue
			}
			e := g[at][next[at]]
			next[at]++
			if e.kind > most {
				continue
			}
			path = append(path, e)
			if onPath[e.to] {
				return path[slices.IndexFunc(path, func(x edge) bool { return x.from == e.to }):]
			}
			onPath[e.to] = true
		}
	}
	return nil
}

// shortenTries bounds the searches for a shorter cycle, each of which may visit the whole graph.
const shortenTries = 8

// shorten returns a short cycle through one of the transactions of the given cycle, with one edge for each transaction.
// Every anomaly has an edge that points back in time, and most of them are anti-dependencies; so those are tried first.
func (g graph) shorten(cycle []edge, most dependency, transactions int) []edge {
	cycle = slices.DeleteFunc(cycle, func(e edge) bool { return e.kind == onward })
	suspects := slices.DeleteFunc(slices.Clone(cycle), func(e edge) bool { return e.kind != readWrite })
	suspects = append(suspects, cycle...)
	var best []edge
	for _, e := range suspects[:min(len(suspects), shortenTries)] {
		if c := g.shortestCycle(e.from, most, transactions); best == nil || len(c) < len(best) {
			best = c
		}
	}
	return best
}

// shortestCycle returns the cycle through start that has the fewest transactions. Its edges skip the junctions.
// REQUIRES: start is a transaction on a cycle.
func (g graph) shortestCycle(start int, most dependency, transactions int) []edge {
	reached := make([]bool, len(g))
	via := make([]edge, transactions)
	for queue := []int{start}; !reached[start]; queue = queue[1:] {
		for edges := slices.Clone(g[queue[0]]); len(edges) > 0; edges = edges[1:] {
			e := edges[0]
			if e.kind > most || reached[e.to] {
				continue
			}
			reached[e.to] = true
			if e.to < transactions {
				via[e.to], queue = e, append(queue, e.to)
				continue
			}
			for _, x := range g[e.to] {
				edges = append(edges, edge{e.from, x.to, e.kind, e.list})
			}
		}
	}
	cycle := []edge{via[start]}
	for at := via[start].from; at != start; at = via[at].from {
		cycle = append(cycle, via[at])
	}
	slices.Reverse(cycle)
	return cycle
}

// explain returns the error for a cycle without junctions.
func (h *appendHistory) explain(cycle []edge) error {
	var key string
	var involved []int
	var reasons []string
	for _, e := range cycle {
		if key == "" && e.list != nil {
			key = e.list.key
		}
		involved, reasons = append(involved, e.from), append(reasons, e.String())
	}
	err := h.anomaly(classify(cycle), key, involved, "no serial order exists, because %s", strings.Join(reasons, "; and "))
	err.Cycle = lists.Map(cycle, edge.dependency)
	return err
}

func (e edge) dependency() Dependency {
	if e.kind == realTime {
		return Dependency{Kind: "real time"}
	}
	return Dependency{[...]string{writeWrite: "ww", writeRead: "wr", readWrite: "rw"}[e.kind], e.list.key}
}

func (e edge) String() string {
	switch e.kind {
	case writeWrite:
		return fmt.Sprintf("T%d appended to %q before T%d did", e.from, e.list.key, e.to)
	case writeRead:
		return fmt.Sprintf("T%d appended to %q before T%d read that append", e.from, e.list.key, e.to)
	case readWrite:
		return fmt.Sprintf("T%d read %q before T%d appended to it (the read lacks that append)", e.from, e.list.key, e.to)
	default:
		return fmt.Sprintf("T%d returned before T%d was called", e.from, e.to)
	}
}

func classify(cycle []edge) Anomaly {
	var count [realTime + 1]int
	oneKey := true
	for _, e := range cycle {
		count[e.kind]++
		oneKey = oneKey && e.list == cycle[0].list
	}
	switch {
	case count[realTime] > 0 && count[readWrite] > 0:
		return StaleRead
	case count[realTime] > 0:
		return RealTimeOrder
	case count[readWrite] > 1:
		return WriteSkew
	case count[readWrite] == 1 && oneKey:
		return LostUpdate
	case count[readWrite] == 1:
		return ReadSkew
	case count[writeRead] > 0:
		return CircularFlow
	default:
		return WriteCycle
	}
}
