// Package ordered has the types with which a struct holds a B-tree of tidwall/btree.
//
// The compiler instantiates all methods of a generic type in every package that can reach the type through fields or
// the signatures of methods, exported or not. A B-tree has about 150 of them, so a struct with a few trees adds
// seconds to the compilation of each package that mentions it.
//
// Map and Set have the representation of the B-trees, but no methods. AsMap and AsSet convert them where they are used,
// which costs nothing at run time: unlike behind an interface, keys and callbacks do not escape to the heap. For the
// same reason, no method of an exported type may take or return a type of package btree.
package ordered

import (
	"cmp"

	"github.com/tidwall/btree"
)

// Map is a map that is sorted by its keys. The zero value is empty. It is not safe for concurrent use.
type Map[K cmp.Ordered, V any] btree.Map[K, V]

// AsMap returns m as a B-tree.
func AsMap[K cmp.Ordered, V any](m *Map[K, V]) *btree.Map[K, V] { return (*btree.Map[K, V])(m) }

// CopyMap returns a copy-on-write copy of m.
func CopyMap[K cmp.Ordered, V any](m *Map[K, V]) Map[K, V] { return Map[K, V](*AsMap(m).Copy()) }

// Set is a set that is sorted by a function. It is not safe for concurrent use.
type Set[T any] btree.BTreeG[T]

// NewSet returns an empty set.
func NewSet[T any](less func(a, b T) bool) *Set[T] {
	return (*Set[T])(btree.NewBTreeGOptions(less, btree.Options{NoLocks: true}))
}

// AsSet returns s as a B-tree.
func AsSet[T any](s *Set[T]) *btree.BTreeG[T] { return (*btree.BTreeG[T])(s) }
