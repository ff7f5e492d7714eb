package columns

import (
	"math"
	"slices"
)

// words is an array of integers, stored as differences from base in the narrowest type that holds them. At most one of
// the slices is set. If none is, all integers equal base.
type words struct {
	base int64
	skip int // the position of the first integer in the slice
	w8   []uint8
	w16  []uint16
	w32  []uint32
	w64  []int64 // the integers themselves
}

func narrowWords(list []int64) words {
	if len(list) == 0 {
		return words{}
	}
	lo, hi := list[0], list[0]
	for _, w := range list {
		lo, hi = min(lo, w), max(hi, w)
	}
	switch span := uint64(hi - lo); {
	case span == 0:
		return words{base: lo}
	case span <= math.MaxUint8:
		return words{base: lo, w8: narrow[uint8](list, lo)}
	case span <= math.MaxUint16:
		return words{base: lo, w16: narrow[uint16](list, lo)}
	case span <= math.MaxUint32:
		return words{base: lo, w32: narrow[uint32](list, lo)}
	}
	return words{w64: slices.Clone(list)}
}

func (w *words) size() int { return cap(w.w8) + 2*cap(w.w16) + 4*cap(w.w32) + 8*cap(w.w64) }

func (w *words) read(dst []int64, from int) {
	from += w.skip
	switch {
	case w.w8 != nil:
		widen(dst, w.w8[from:], w.base)
	case w.w16 != nil:
		widen(dst, w.w16[from:], w.base)
	case w.w32 != nil:
		widen(dst, w.w32[from:], w.base)
	case w.w64 != nil:
		copy(dst, w.w64[from:])
	default:
		base := w.base
		for i := range dst {
			dst[i] = base
		}
	}
}

func narrow[T uint8 | uint16 | uint32](list []int64, base int64) []T {
	out := slices.Grow([]T(nil), len(list))[:len(list)] // its capacity is what the allocator really takes
	for i, w := range list {
		out[i] = T(w - base)
	}
	return out
}

func widen[T uint8 | uint16 | uint32](dst []int64, src []T, base int64) {
	for i, w := range src[:len(dst)] {
		dst[i] = base + int64(w)
	}
}
