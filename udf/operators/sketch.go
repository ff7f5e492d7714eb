package operators

import (
	"math"

	"github.com/DataDog/sketches-go/ddsketch/mapping"
	"github.com/axiomhq/hyperloglog"
	"github.com/cespare/xxhash/v2"
)

const (
	// QuantileError is the relative error of quantiles: the answer is within 1% of a value of that rank.
	QuantileError = 0.01
	// DistinctError is the standard error of distinct counts: 1.04/sqrt(2^14).
	DistinctError = 1.04 / 128
)

// logarithm maps numbers to bins. The representative value of a bin is within QuantileError of all numbers in the
// bin.
var logarithm = newLogarithm()

func newLogarithm() *mapping.CubicallyInterpolatedMapping {
	m, err := mapping.NewCubicallyInterpolatedMapping(QuantileError)
	if err != nil {
		panic(err) // the constant is between 0 and 1
	}
	return m
}

// smallBins caches the bins of small integers, which are the most common numbers.
var smallBins = func() (list [1024]int32) {
	for i := 1; i < len(list); i++ {
		list[i] = int32(logarithm.Index(float64(i)))
	}
	return list
}()

// quantiles is a DDSketch (Masson, Rim and Lee, "DDSketch: a fast and fully-mergeable quantile sketch with
// relative-error guarantees", 2019). It counts numbers in logarithmic bins. The counts are integers, so the sketch
// does not depend on the order of the numbers. It never collapses bins to save memory; instead its memory counts
// toward the limit of the accumulator.
type quantiles struct {
	zero               uint64 // number of zeros, and of numbers too small for a float's full precision
	negative, positive bins
	floats             bool // some numbers were not integers
}

// add counts a number, and returns by how many bytes the memory grew.
func (q *quantiles) add(v value) int {
	if v.kind == kindInt {
		return q.addInteger(v.int())
	}
	q.floats = true
	return q.addFloat(v.float())
}

func (q *quantiles) addInteger(i int64) int {
	// The sign is an index, because a branch on it could not be predicted.
	if size := uint64(i ^ i>>63 - i>>63); size > 0 && size < uint64(len(smallBins)) {
		return [2]*bins{&q.positive, &q.negative}[uint64(i)>>63].add(int(smallBins[size]))
	}
	return q.addFloat(float64(i))
}

func (q *quantiles) addFloat(f float64) int {
	size := min(math.Abs(f), logarithm.MaxIndexableValue())
	switch {
	case size < logarithm.MinIndexableValue():
		q.zero++
		return 0
	case f > 0:
		return q.positive.add(logarithm.Index(size))
	}
	return q.negative.add(logarithm.Index(size))
}

// at returns the number of rank ceil(p*n), counted from 1 in ascending order (nearest rank), or nil if there are no
// numbers. If all numbers are integers, and the bin covers a single integer, the result is exactly that integer.
func (q *quantiles) at(p float64) any {
	q.negative.settle()
	q.positive.settle()
	n := q.negative.total() + q.zero + q.positive.total()
	if n == 0 {
		return nil
	}
	rank := uint64(max(math.Ceil(p*float64(n)), 1))
	for i := len(q.negative.counts) - 1; i >= 0; i-- {
		if q.negative.counts[i] >= rank {
			return -q.middle(q.negative.first + i)
		}
		rank -= q.negative.counts[i]
	}
	if q.zero >= rank {
		return 0.0
	}
	rank -= q.zero
	for i, c := range q.positive.counts {
		if c >= rank {
			return q.middle(q.positive.first + i)
		}
		rank -= c
	}
	return nil // unreachable: rank is at most the total count
}

func (q *quantiles) middle(bin int) float64 {
	f := logarithm.Value(bin)
	if r := math.Round(f); !q.floats && r >= 1 && logarithm.Index(r) == bin && logarithm.Index(r+1) != bin && (r == 1 || logarithm.Index(r-1) != bin) {
		return r
	}
	return f
}

// bins holds the counts of size consecutive bins, beginning with the bin first.
//
// Most groups have few numbers in the part of the data that one accumulator reads, and allocating their counts would
// take longer than the rest of the query. So the bins of the first numbers are only listed. The list is never larger than
// the counts would be, whose memory is accounted for in either case.
type bins struct {
	first, size int
	counts      []uint64 // nil until settle
	listed      []int32  // the bin of each number, while counts is nil
}

// maxListed bounds the size of bins whose numbers are listed.
const maxListed = 512

// binStep is the number of bins by which the slice grows at a time.
const binStep = 16

// firstBin and lastBin are the bins of the smallest and the largest number.
var (
	firstBin = logarithm.Index(logarithm.MinIndexableValue())
	lastBin  = logarithm.Index(logarithm.MaxIndexableValue())
)

// add counts one number in a bin, and returns by how many bytes the memory grew.
func (b *bins) add(bin int) (grown int) {
	if i := uint(bin - b.first); i < uint(len(b.counts)) {
		b.counts[i]++
		return 0
	}
	grown = b.cover(bin, bin)
	if b.counts == nil && len(b.listed) < b.size && b.size <= maxListed {
		if b.listed == nil {
			b.listed = make([]int32, 0, 2*binStep)
		}
		b.listed = append(b.listed, int32(bin))
		return grown
	}
	b.settle()
	b.counts[bin-b.first]++
	return grown
}

// settle replaces the list with counts.
func (b *bins) settle() {
	if b.counts == nil {
		b.counts = make([]uint64, b.size)
		for _, bin := range b.listed {
			b.counts[int(bin)-b.first]++
		}
		b.listed = nil
	}
}

// cover makes room for the bins from first to last, and returns by how many bytes the memory grew.
func (b *bins) cover(first, last int) (grown int) {
	if b.size == 0 {
		b.first = first - binStep/2
	}
	below := (max(b.first-first, 0) + binStep - 1) / binStep * binStep
	above := (max(last+1-b.first-b.size, 0) + binStep - 1) / binStep * binStep
	if below+above == 0 {
		return 0
	}
	b.first, b.size = b.first-below, below+b.size+above
	if b.counts != nil {
		counts := make([]uint64, b.size)
		copy(counts[below:], b.counts)
		b.counts = counts
	}
	return 8 * (below + above)
}

func (b *bins) total() (n uint64) {
	for _, c := range b.counts {
		n += c
	}
	return n
}

// distinct estimates the number of distinct values with HyperLogLog (Flajolet, Fusy, Gandouet and Meunier,
// "HyperLogLog: the analysis of a near-optimal cardinality estimation algorithm", 2007).
type distinct struct {
	sketch  *hyperloglog.Sketch
	charged int // bytes counted for the sketch beyond distinctSize
}

// The memory of a sketch in bytes. It is small while the sketch lists hashes, and later has one byte per register.
const (
	distinctSize      = 512
	distinctValueSize = 8
	maxDistinctSize   = 80 << 10
)

func newDistinct() *distinct { return &distinct{sketch: hyperloglog.New14()} }

// add adds a scalar value, and returns by about how many bytes the memory grew.
func (d *distinct) add(v value) int {
	if v = v.normal(); v.kind == kindText {
		d.sketch.InsertHash(xxhash.Sum64(v.text))
	} else {
		d.sketch.InsertHash(mix(v.bits ^ uint64(v.kind)<<56))
	}
	return d.charge(distinctValueSize)
}

// mix is the finalizer of SplitMix64 (Steele, Lea and Flood, "Fast splittable pseudorandom number generators", 2014).
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// charge adds up to n bytes to the counted memory, within maxDistinctSize, and returns how many it added.
func (d *distinct) charge(n int) int {
	n = min(n, maxDistinctSize-d.charged)
	d.charged += n
	return n
}
