// Package lists has the operations on slices that package slices lacks.
package lists

// Map applies f to each element, in order. The result is never nil, which JSON would write as null.
func Map[From, To any](list []From, f func(From) To) []To {
	out := make([]To, len(list))
	for i, x := range list {
		out[i] = f(x)
	}
	return out
}

// Count returns the number of elements that satisfy f.
func Count[T any](list []T, f func(T) bool) (n int) {
	for _, x := range list {
		if f(x) {
			n++
		}
	}
	return n
}

// Sum adds up the values of f for all elements.
func Sum[T any, N int | int64 | uint64](list []T, f func(T) N) (sum N) {
	for _, x := range list {
		sum += f(x)
	}
	return sum
}
