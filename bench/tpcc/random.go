package tpcc

import (
	"math/rand/v2"

	"github.com/locuskv/locus/bench/tpcc/app"
)

// random draws the values of columns and inputs.
type random struct {
	*rand.Rand
	size
}

func (o *Options) random(stream uint64) random {
	return random{rand.New(rand.NewPCG(o.Seed, stream)), o.size()}
}

// between returns a number from low to high, both inclusive.
func (r random) between(low, high int64) int64 { return low + r.Int64N(high-low+1) }

func (r random) percent(p int) bool { return r.IntN(100) < p }

// The constants C of NURand. Those for last names must differ by 65 to 119, but not by 96 or 112 (clause 2.1.6.1).
const (
	loadNameShift = 41
	runNameShift  = 124
	customerShift = 617
	itemShift     = 3011
)

// nonUniform is the function NURand (clause 2.1.6).
func (r random) nonUniform(a, shift, low, high int64) int64 {
	return ((r.between(0, a)|r.between(low, high))+shift)%(high-low+1) + low
}

var syllables = [...]string{"BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING"}

// lastName spells a number below 1,000 (clause 4.3.2.3).
func lastName(n int64) string { return syllables[n/100] + syllables[n/10%10] + syllables[n%10] }

func (r random) lastName(shift int64) string {
	return lastName(r.nonUniform(255, shift, 0, r.lastNames-1))
}

const (
	digits  = "0123456789"
	letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
)

func (r random) from(alphabet string, length int64) string {
	b := make([]byte, length)
	for i := range b {
		b[i] = alphabet[r.IntN(len(alphabet))]
	}
	return string(b)
}

func (r random) text(shortest, longest int64) string {
	return r.from(digits+letters, r.between(shortest, longest))
}

// data returns the description of an item or its stock. One in ten marks a brand.
func (r random) data() string {
	s := r.text(26, 50)
	if !r.percent(10) {
		return s
	}
	at := r.IntN(len(s) - len(app.Original) + 1)
	return s[:at] + app.Original + s[at+len(app.Original):]
}

func (r random) address() app.Address {
	return app.Address{
		Street1: r.text(10, 20), Street2: r.text(10, 20), City: r.text(10, 20), State: r.from(letters, 2), Zip: r.from(digits, 4) + "11111",
	}
}

func (r random) site() app.Site {
	return app.Site{Name: r.text(6, 10), Address: r.address(), Tax: r.between(0, 2000)}
}
