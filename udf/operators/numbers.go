package operators

import (
	"math"
	"math/big"
	"math/bits"
)

// numbers computes sums. Integers are summed exactly in 128 bits, which 2^63 integers can't overflow, so their sum
// and mean don't depend on the order. Floats are summed with Neumaier's compensation ("Rundungsfehleranalyse einiger
// Verfahren zur Summation endlicher Summen", 1974). The last bits of their sum depend on how the data is split.
type numbers struct {
	ints   uint64 // number of integers
	lo, hi uint64 // sum of the integers, in two's complement
	floats uint64 // number of floats
	sum    float64
	carry  float64 // rounding errors that sum has lost
}

func (n *numbers) add(v value) {
	if v.kind == kindInt {
		n.addInteger(v.int())
		return
	}
	n.floats++
	n.addFloat(v.float())
}

func (n *numbers) addInteger(i int64) {
	var carry uint64
	n.ints++
	n.lo, carry = bits.Add64(n.lo, uint64(i), 0)
	n.hi += carry + uint64(i>>63)
}

func (n *numbers) addFloat(f float64) {
	s := n.sum + f
	if math.Abs(n.sum) >= math.Abs(f) {
		n.carry += n.sum - s + f
	} else {
		n.carry += f - s + n.sum
	}
	n.sum = s
}

func (n *numbers) merge(o *numbers) {
	var carry uint64
	n.lo, carry = bits.Add64(n.lo, o.lo, 0)
	n.hi += o.hi + carry
	n.ints += o.ints
	n.floats += o.floats
	n.addFloat(o.sum)
	n.carry += o.carry
}

func (n *numbers) count() uint64 { return n.ints + n.floats }

// intSum returns the sum of the integers.
func (n *numbers) intSum() *big.Int {
	x := new(big.Int).SetInt64(int64(n.hi))
	return x.Lsh(x, 64).Or(x, new(big.Int).SetUint64(n.lo))
}

// float returns the sum of the floats.
func (n *numbers) float() float64 { return n.sum + n.carry }

// total returns the sum of all numbers: an integer if all of them are integers, and nil if there are none.
func (n *numbers) total() any {
	switch {
	case n.count() == 0:
		return nil
	case n.floats == 0 && n.fits():
		return int64(n.lo)
	case n.floats == 0:
		return n.intSum()
	}
	f, _ := new(big.Float).SetInt(n.intSum()).Float64()
	return f + n.float()
}

// mean returns the mean, or nil if there are no numbers. If all are integers, it is correctly rounded.
func (n *numbers) mean() any {
	switch {
	case n.count() == 0:
		return nil
	case n.floats == 0 && n.fits() && magnitude(int64(n.lo)) < 1<<53 && n.ints < 1<<53: // both are exact as floats
		return float64(int64(n.lo)) / float64(n.ints)
	case n.floats == 0:
		return ratio(n.intSum(), new(big.Int).SetUint64(n.ints))
	}
	f, _ := new(big.Float).SetInt(n.intSum()).Float64()
	return (f + n.float()) / float64(n.count())
}

// fits reports whether the sum of the integers fits into 64 bits.
func (n *numbers) fits() bool { return n.hi == uint64(int64(n.lo)>>63) }

func ratio(a, b *big.Int) float64 {
	f, _ := new(big.Rat).SetFrac(a, b).Float64()
	return f
}

// squares computes the variance, together with numbers. For integers it is exact: their squares are summed in 192
// bits. For floats it uses Welford's method ("Note on a method for calculating corrected sums of squares and
// products", 1962).
type squares struct {
	lo, mid, hi uint64
	n           uint64 // number of floats
	mean, m2    float64
}

func (s *squares) add(v value) {
	if v.kind == kindInt {
		hi, lo := bits.Mul64(magnitude(v.int()), magnitude(v.int()))
		var carry uint64
		s.lo, carry = bits.Add64(s.lo, lo, 0)
		s.mid, carry = bits.Add64(s.mid, hi, carry)
		s.hi += carry
		return
	}
	f := v.float()
	s.n++
	d := f - s.mean
	s.mean += d / float64(s.n)
	s.m2 += d * (f - s.mean)
}

func (s *squares) merge(o *squares) {
	var carry uint64
	s.lo, carry = bits.Add64(s.lo, o.lo, 0)
	s.mid, carry = bits.Add64(s.mid, o.mid, carry)
	s.hi += o.hi + carry
	_, s.mean, s.m2 = combine(float64(s.n), s.mean, s.m2, float64(o.n), o.mean, o.m2)
	s.n += o.n
}

// variance returns the variance of a sample (divided by n-1), or nil for fewer than two values.
func (s *squares) variance(n *numbers) any {
	count := n.count()
	if count < 2 {
		return nil
	}
	one := new(big.Int).SetUint64(n.ints)
	sum := n.intSum()
	// M2 of the integers is (ints * squares - sum^2) / ints.
	m2 := new(big.Int).Mul(one, s.intSum())
	m2.Sub(m2, new(big.Int).Mul(sum, sum))
	if n.floats == 0 {
		return ratio(m2, new(big.Int).Mul(one, new(big.Int).SetUint64(count-1)))
	}
	if n.ints == 0 {
		return s.m2 / float64(count-1)
	}
	_, _, all := combine(float64(n.ints), ratio(sum, one), ratio(m2, one), float64(s.n), s.mean, s.m2)
	return all / float64(count-1)
}

// intSum returns the sum of the squares of the integers.
func (s *squares) intSum() *big.Int {
	x := new(big.Int).SetUint64(s.hi)
	x.Lsh(x, 64).Or(x, new(big.Int).SetUint64(s.mid))
	return x.Lsh(x, 64).Or(x, new(big.Int).SetUint64(s.lo))
}

// combine combines the count, mean and M2 of two sets (Chan, Golub and LeVeque, "Updating formulae and a pairwise
// algorithm for computing sample variances", 1979).
func combine(na, ma, qa, nb, mb, qb float64) (n, mean, m2 float64) {
	if nb == 0 {
		return na, ma, qa
	}
	n = na + nb
	d := mb - ma
	return n, ma + d*nb/n, qa + qb + d*d*na*nb/n
}
