// Package namepattern matches the names of keyspaces and functions against those in grants. A pattern is a name, or the
// beginning of names followed by "*". After api.AppMark, it matches the names of apps, and stands for both keyspaces of each.
package namepattern

import (
	"cmp"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/tables"
)

// Cut returns the beginning of the names that a pattern matches, and whether it is more than a single name.
func Cut(pattern string) (prefix string, wildcard bool) { return strings.CutSuffix(pattern, "*") }

// Match reports whether a pattern matches the name of a keyspace. If that is a pattern too, all of its names must match.
//
// The indexes of a table have values of its rows, so "shop-*" matches "shop-eu-indexes", but not "shop-indexes".
func Match(pattern, name string) bool {
	if apps, ok := strings.CutPrefix(pattern, api.AppMark); ok {
		return Match(apps, appOf(name))
	}
	if _, wildcard := Cut(pattern); wildcard {
		name = strings.TrimSuffix(name, tables.IndexSuffix)
	}
	return MatchFunction(pattern, name)
}

// MatchFunction is Match for the name of a function, which has no indexes.
//
// The keyspaces of a restore can hold anybody's records, so "re*" does not match their names.
func MatchFunction(pattern, name string) bool {
	prefix, wildcard := Cut(pattern)
	if !wildcard {
		return name == pattern
	}
	return strings.HasPrefix(name, prefix) && (prefix == "" || keys.ForRestores(prefix) || !keys.ForRestores(name))
}

// appOf returns the name of the app to which a keyspace would belong. A pattern of keyspaces belongs to no app.
func appOf(keyspace string) string {
	name, isApp := strings.CutPrefix(keyspace, api.AppMark)
	if _, wildcard := Cut(name); wildcard && !isApp {
		return ""
	}
	return strings.TrimSuffix(name, tables.IndexSuffix)
}

// Overlap reports whether some name matches both patterns.
func Overlap(a, b string) bool { return Match(a, b) || Match(b, a) }

// Index has a value for each of some patterns. Finding those of a name takes one lookup, and one more for each length
// that the wildcard patterns have. The zero value is empty.
type Index[T any] struct {
	names    map[string]*T
	prefixes map[string]wildcard[T]
	lengths  []int     // of the prefixes
	apps     *Index[T] // the patterns that begin with api.AppMark, without it
}

type wildcard[T any] struct {
	pattern string
	value   *T
}

// At returns the value of a pattern, which it adds if necessary.
func (x *Index[T]) At(pattern string) *T {
	if apps, ok := strings.CutPrefix(pattern, api.AppMark); ok {
		x.apps = cmp.Or(x.apps, new(Index[T]))
		return x.apps.At(apps)
	}
	if x.names == nil {
		x.names, x.prefixes = make(map[string]*T), make(map[string]wildcard[T])
	}
	prefix, isWildcard := Cut(pattern)
	if !isWildcard {
		if x.names[pattern] == nil {
			x.names[pattern] = new(T)
		}
		return x.names[pattern]
	}
	if x.prefixes[prefix].value == nil {
		x.prefixes[prefix] = wildcard[T]{pattern, new(T)}
	}
	if !slices.Contains(x.lengths, len(prefix)) {
		x.lengths = append(x.lengths, len(prefix))
	}
	return x.prefixes[prefix].value
}

// Each calls f with the value of each pattern that matches the name of a keyspace.
func (x *Index[T]) Each(name string, f func(*T)) {
	if x.apps != nil {
		x.apps.Each(appOf(name), f)
	}
	x.each(name, Match, f)
}

// EachFunction is Each for the name of a function.
func (x *Index[T]) EachFunction(name string, f func(*T)) { x.each(name, MatchFunction, f) }

func (x *Index[T]) each(name string, match func(pattern, name string) bool, f func(*T)) {
	if v := x.names[name]; v != nil {
		f(v)
	}
	for _, n := range x.lengths {
		if n > len(name) {
			continue
		}
		if w, ok := x.prefixes[name[:n]]; ok && match(w.pattern, name) {
			f(w.value)
		}
	}
}
