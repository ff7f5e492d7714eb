// Package codectest tests the decoders of the store's records. A package that has decoders describes each as a Decoder,
// and calls Test and Fuzz with it.
//
// It checks that a decoder returns what was encoded, that it refuses garbage, truncated input and trailing bytes, and
// that it never panics. It never links into a program: only tests import it.
package codectest

import (
	"bytes"
	"testing"
)

// Decoder describes a decoder under test.
type Decoder struct {
	Name string
	// Samples returns valid encodings.
	Samples func() [][]byte
	// Recode decodes its argument and encodes the result again.
	Recode func([]byte) ([]byte, error)
	// Proto: the decoder decodes a protobuf message. Truncated input may still be valid.
	Proto bool
	// List: the decoder decodes a list without a header. Empty input is valid.
	List bool
}

// Test checks that the decoder returns what was encoded, and refuses truncated input, input with trailing bytes, and
// garbage.
func Test(t *testing.T, d Decoder) {
	for _, sample := range d.Samples() {
		again, err := d.Recode(sample)
		if err != nil || !bytes.Equal(again, sample) {
			t.Fatalf("%x came back as %x, %v", sample, again, err)
		}
		if d.Proto {
			continue
		}
		for n := range sample {
			if again, err := d.Recode(sample[:n]); err == nil && !bytes.Equal(again, sample[:n]) {
				t.Fatalf("the first %d bytes of %x were taken for %x", n, sample, again)
			}
		}
		if len(sample) > 0 {
			if again, err := d.Recode(append(bytes.Clone(sample), 0xff)); err == nil {
				t.Fatalf("a byte behind %x was ignored: %x", sample, again)
			}
		}
	}
	for _, garbage := range [][]byte{nil, {}, {0xff}, bytes.Repeat([]byte{0xff}, 40), {1, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f}} {
		if d.List && len(garbage) == 0 {
			continue
		}
		if _, err := d.Recode(garbage); err == nil {
			t.Fatalf("%x was taken for a %s", garbage, d.Name)
		}
	}
}

// Fuzz checks that the decoder never panics, and that whatever it accepts, once encoded, decodes to the same again.
func Fuzz(f *testing.F, d Decoder) {
	for _, s := range d.Samples() {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		once, err := d.Recode(b)
		if err != nil {
			return
		}
		twice, err := d.Recode(once)
		if err != nil || !bytes.Equal(once, twice) {
			t.Fatalf("%x encodes to %x, which encodes to %x, %v", b, once, twice, err)
		}
	})
}
