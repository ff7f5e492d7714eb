package tail

import (
	"cmp"
	"slices"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// waiters finds those who wait for a key. Most spans are a key or a prefix, so spans are filed under the prefix that all their
// keys share. A written key then costs one lookup for each length that these prefixes have, however many wait for other keys.
type waiters[W any] struct {
	byPrefix map[string][]*group[W]
	lengths  []prefixLength
	count    int
	added    uint64
}

// prefixLength counts the prefixes of one length.
type prefixLength struct{ length, prefixes int }

// group has the waiters of one span.
type group[W any] struct {
	span    keys.Span
	number  uint64 // in the order in which groups were added
	waiters []W
}

func (ws *waiters[W]) add(w W, span keys.Span) {
	ws.count++
	prefix := span.Prefix()
	groups := ws.byPrefix[string(prefix)]
	for _, g := range groups {
		if g.span.Equal(span) {
			g.waiters = append(g.waiters, w)
			return
		}
	}
	if len(groups) == 0 {
		ws.countPrefix(len(prefix), 1)
	}
	if ws.byPrefix == nil {
		ws.byPrefix = make(map[string][]*group[W])
	}
	ws.added++
	ws.byPrefix[string(prefix)] = append(groups, &group[W]{span: span, number: ws.added, waiters: []W{w}})
}

func (ws *waiters[W]) countPrefix(length, change int) {
	i := slices.IndexFunc(ws.lengths, func(l prefixLength) bool { return l.length == length })
	if i < 0 {
		i, ws.lengths = len(ws.lengths), append(ws.lengths, prefixLength{length: length})
	}
	ws.lengths[i].prefixes += change
}

// takeFor removes the waiters whose spans have one of the written keys.
func (ws *waiters[W]) takeFor(writes []entry.DataWrite) (out []W) {
	for i := 0; i < len(writes) && ws.count > 0; i++ {
		key := writes[i].Key
		for _, l := range ws.lengths {
			if l.length > len(key) || l.prefixes == 0 {
				continue
			}
			groups, found := ws.byPrefix[string(key[:l.length])], len(out)
			for _, g := range groups {
				if g.span.Contains(key) {
					out = append(out, g.waiters...)
					ws.count = ws.count - len(g.waiters)
					g.waiters = nil
				}
			}
			if len(out) > found {
				ws.dropEmpty(string(key[:l.length]), groups)
			}
		}
	}
	return out
}

// dropEmpty removes the groups of a prefix that have no waiters.
func (ws *waiters[W]) dropEmpty(prefix string, groups []*group[W]) {
	groups = slices.DeleteFunc(groups, func(g *group[W]) bool { return len(g.waiters) == 0 })
	if len(groups) > 0 {
		ws.byPrefix[prefix] = groups
		return
	}
	delete(ws.byPrefix, prefix)
	ws.countPrefix(len(prefix), -1)
}

// take removes the waiters for which due returns true. Their order does not depend on that of a map, so that a simulation
// can be repeated.
func (ws *waiters[W]) take(due func(W) bool) (out []W) {
	var taken []group[W]
	for prefix, groups := range ws.byPrefix {
		before := len(taken)
		for _, g := range groups {
			var some []W
			g.waiters = slices.DeleteFunc(g.waiters, func(w W) bool {
				isDue := due(w)
				if isDue {
					some = append(some, w)
				}
				return isDue
			})
			if len(some) > 0 {
				taken = append(taken, group[W]{number: g.number, waiters: some})
			}
		}
		if len(taken) > before {
			ws.dropEmpty(prefix, groups)
		}
	}
	ws.lengths = slices.DeleteFunc(ws.lengths, func(l prefixLength) bool { return l.prefixes == 0 })
	slices.SortFunc(taken, func(a, b group[W]) int { return cmp.Compare(a.number, b.number) })
	for _, g := range taken {
		out = append(out, g.waiters...)
	}
	ws.count -= len(out)
	return out
}
