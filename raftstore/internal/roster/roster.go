// Package roster has the lists by which a store finds the few ranges that need something, without visiting the others.
//
// All types are safe for concurrent use, and their zero values are empty. Their locks are leaves. Results are ordered, so
// that a simulation is reproducible.
package roster

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// Set is a set of ranges.
type Set struct {
	mu      sync.Mutex
	members map[ids.RangeID]struct{}
}

// Put adds a range if member is true, and removes it otherwise.
func (s *Set) Put(id ids.RangeID, member bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !member {
		delete(s.members, id)
		return
	}
	if s.members == nil {
		s.members = make(map[ids.RangeID]struct{})
	}
	s.members[id] = struct{}{}
}

// Members returns the ranges in ascending order.
func (s *Set) Members() []ids.RangeID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.members))
}

// Take is Members, and empties the set.
func (s *Set) Take() []ids.RangeID {
	s.mu.Lock()
	members := s.members
	s.members = nil
	s.mu.Unlock()
	return slices.Sorted(maps.Keys(members))
}

// Groups assigns each range to some of a few groups, which are named by values of K.
type Groups[K comparable] struct {
	mu      sync.Mutex
	names   []K
	members map[K]*ordered.Map[ids.RangeID, struct{}]
	of      map[ids.RangeID][]K
}

// Put moves a range to the given groups, which must differ, and out of all others. It keeps the slice.
func (g *Groups[K]) Put(id ids.RangeID, groups ...K) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.of == nil {
		g.of, g.members = make(map[ids.RangeID][]K), make(map[K]*ordered.Map[ids.RangeID, struct{}])
	}
	for _, name := range g.of[id] {
		members := ordered.AsMap(g.members[name])
		members.Delete(id)
		if members.Len() == 0 {
			delete(g.members, name)
			g.names = slices.DeleteFunc(g.names, func(other K) bool { return other == name })
		}
	}
	delete(g.of, id)
	for _, name := range groups {
		if g.members[name] == nil {
			g.members[name], g.names = new(ordered.Map[ids.RangeID, struct{}]), append(g.names, name)
		}
		ordered.AsMap(g.members[name]).Set(id, struct{}{})
		g.of[id] = groups
	}
}

// Of returns the groups of a range. The caller must not modify the slice.
func (g *Groups[K]) Of(id ids.RangeID) []K {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.of[id]
}

// Names returns the groups that have members, oldest first.
func (g *Groups[K]) Names() []K {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.names)
}

// Members returns the lowest ranges of a group, at most limit of them.
func (g *Groups[K]) Members(name K, limit int) (found []ids.RangeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if members := g.members[name]; members != nil && limit > 0 {
		ordered.AsMap(members).Scan(func(id ids.RangeID, _ struct{}) bool {
			found = append(found, id)
			return len(found) < limit
		})
	}
	return found
}

// Agenda has the time at which each range is due.
type Agenda struct {
	mu     sync.Mutex
	at     map[ids.RangeID]hlc.Timestamp
	byTime *ordered.Set[appointment]
}

type appointment struct {
	at hlc.Timestamp
	id ids.RangeID
}

// Put sets the time at which a range is due. 0 removes the range.
func (a *Agenda) Put(id ids.RangeID, at hlc.Timestamp) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.at[id] == at {
		return
	}
	if a.at == nil {
		a.at = make(map[ids.RangeID]hlc.Timestamp)
		a.byTime = ordered.NewSet(func(x, y appointment) bool {
			return cmp.Or(cmp.Compare(x.at, y.at), cmp.Compare(x.id, y.id)) < 0
		})
	}
	ordered.AsSet(a.byTime).Delete(appointment{a.at[id], id})
	delete(a.at, id)
	if at != 0 {
		a.at[id] = at
		ordered.AsSet(a.byTime).Set(appointment{at, id})
	}
}

// Due returns up to limit ranges that are due at now, the most overdue first.
func (a *Agenda) Due(now hlc.Timestamp, limit int) (found []ids.RangeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byTime != nil {
		ordered.AsSet(a.byTime).Scan(func(next appointment) bool {
			if next.at > now || len(found) == limit {
				return false
			}
			found = append(found, next.id)
			return true
		})
	}
	return found
}
