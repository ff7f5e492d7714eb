package load

import (
	"encoding/binary"
	"encoding/hex"
	"math/bits"
	"math/rand/v2"
)

// KeyPrefix is the prefix of every loaded key.
const KeyPrefix = "user"

// KeySize is the length of a loaded key in bytes.
const KeySize = len(KeyPrefix) + 16

// CounterKey is the key that the workload counter increments. It sorts before the loaded keys.
var CounterKey = []byte("counter")

// AppendKey appends the key with the given number: the prefix, and 16 hexadecimal digits of the scrambled number. So
// keys with neighbouring numbers are spread over the key space. Different numbers have different keys.
func AppendKey(b []byte, number uint64) []byte { return appendKey(b, Scramble(number)) }

func appendKey(b []byte, place uint64) []byte {
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], place)
	return hex.AppendEncode(append(b, KeyPrefix...), raw[:])
}

// Scramble is the finalizer of SplitMix64 (Steele, Lea, Flood: "Fast Splittable Pseudorandom Number Generators",
// OOPSLA 2014): a bijection, so different numbers give different keys.
func Scramble(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Splits returns the keys that divide the loaded keys into n parts of about the same size.
func Splits(n int) [][]byte {
	var out [][]byte
	for i := 1; i < n; i++ {
		place, _ := bits.Div64(uint64(i), 0, uint64(n)) // i/n of 2^64
		out = append(out, appendKey(nil, place))
	}
	return out
}

// noise is random data from which values are cut, so that no store gains by compressing them.
type noise []byte

// noiseSize allows many different values of the usual sizes, without generating random data for each.
const noiseSize = 256 << 10

func newNoise(seed uint64, valueSize int) noise {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	out := make(noise, noiseSize+valueSize)
	_, _ = rand.NewChaCha8(key).Read(out) // it never fails
	return out
}

// cut returns a value. It shares memory with other values and must not be changed.
func (n noise) cut(rng *rand.Rand, size int) []byte {
	at := rng.IntN(len(n) - size + 1)
	return n[at : at+size : at+size]
}

// Values generates the values of loaded keys. It is not safe for concurrent use.
type Values struct {
	noise noise
	rng   *rand.Rand
	size  int
}

// NewValues returns a generator of values with the given size.
func NewValues(seed uint64, size int) *Values {
	return &Values{noise: newNoise(seed, size), rng: newRand(seed, loader), size: size}
}

// Next returns a value. It shares memory with other values and must not be changed.
func (v *Values) Next() []byte { return v.noise.cut(v.rng, v.size) }

// loader is the random number stream for loading. Workers use the streams from 0 on.
const loader = 1 << 63

// newRand returns one of many random number streams of a seed.
func newRand(seed, stream uint64) *rand.Rand {
	return rand.New(rand.NewPCG(Scramble(seed), Scramble(stream)))
}
