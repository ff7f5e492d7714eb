// Package warning has the reasons for which the caller of a function should doubt its result. A warning is one line of
// text without keys, values or counts, so that the warnings of different ranges are equal, and can be cached with
// results.
package warning

import "slices"

// These warnings reveal nothing about the records.
const (
	Clock = "it reads the clock, which is always 0 (the year 1970) in pure, range and map functions; " +
		"pass the time in the argument"
	Random = "it draws random values before it has records, and gets the same ones in each part of the span; " +
		"draw them for each record"
)

// limit keeps the warnings within the 4 KiB that proxies allow for the headers of a response.
const limit = 10

// Merge returns list followed by the warnings in more that it lacks, up to limit in all. It does not modify list.
func Merge(list []string, more ...string) []string {
	for _, w := range more {
		if len(list) < limit && !slices.Contains(list, w) {
			list = append(slices.Clip(list), w)
		}
	}
	return list
}

// Public returns those warnings of a list that a caller may see without permission to read the records.
func Public(list []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(w string) bool {
		return w != Clock && w != Random
	})
}
