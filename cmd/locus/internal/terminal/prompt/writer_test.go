package prompt

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestWriterEscapesControlCharacters: no value can move the cursor, set a title or make the terminal answer, however it
// is split into writes.
func TestWriterEscapesControlCharacters(t *testing.T) {
	for in, want := range map[string]string{
		"":                      "",
		"a\tb\n":                "a\tb\n",
		"no end":                "no end\n",
		"Zürich 東京 👩‍🚀\n":       "Zürich 東京 👩‍🚀\n",
		"\x1b[2J\x1b]0;x\a\r\b": `\x1b[2J\x1b]0;x\x07\x0d\x08` + "\n",
		"\u009b2J\x7f":          `\x9b2J\x7f` + "\n",
		"\xff\xc3\n":            `\xff\xc3` + "\n",
		"cut \xe6\x9d":          `cut \xe6\x9d` + "\n",
	} {
		for _, size := range []int{1, 2, 3, 1000} {
			var b bytes.Buffer
			w := NewWriter(&b)
			for part := range chunks([]byte(in), size) {
				n, err := w.Write(part)
				require.NoError(t, err)
				require.Equal(t, len(part), n)
			}
			require.NoError(t, w.End())
			_, err := w.Write([]byte("late"))
			require.Error(t, err)
			require.Equal(t, want, b.String(), "%q in parts of %d", in, size)
		}
	}
}

func chunks(b []byte, size int) func(func([]byte) bool) {
	return func(yield func([]byte) bool) {
		for len(b) > 0 {
			n := min(size, len(b))
			if !yield(b[:n]) {
				return
			}
			b = b[n:]
		}
	}
}
