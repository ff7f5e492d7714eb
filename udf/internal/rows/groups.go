package rows

import (
	"strings"
	"unsafe"
)

// groupBits is the logarithm of the number of strings that Groups remembers.
const groupBits = 9

// Groups finds the values of a map faster than the map does. Equal strings of a batch usually share their memory, so it
// remembers recent keys by their address. It keeps those strings alive, so an address is never reused for other bytes.
type Groups[V any] struct {
	values map[string]*V
	recent [1 << groupBits]struct {
		key   string
		value *V
	}
}

// NewGroups returns the groups of a map, which must not be nil.
func NewGroups[V any](values map[string]*V) *Groups[V] { return &Groups[V]{values: values} }

// Of returns the value of a key, and first adds a zero value to the map if there is none.
func (g *Groups[V]) Of(key string) *V {
	address := uint64(uintptr(unsafe.Pointer(unsafe.StringData(key))))
	e := &g.recent[address*0x9e3779b97f4a7c15>>(64-groupBits)] // Fibonacci hashing
	if unsafe.StringData(e.key) == unsafe.StringData(key) && len(e.key) == len(key) && e.value != nil {
		return e.value
	}
	e.key, e.value = key, g.values[key]
	if e.value == nil {
		e.value = new(V)
		g.values[strings.Clone(key)] = e.value // the key itself would retain its neighbours, see chunkBytes
	}
	return e.value
}
