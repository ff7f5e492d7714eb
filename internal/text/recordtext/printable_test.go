package recordtext

import (
	"bytes"
	"cmp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

// TestPrintable: text stays usable for cut, grep and jq, and no two values are written alike.
func TestPrintable(t *testing.T) {
	for name, c := range map[string]struct{ in, want string }{
		"JSON":                      {`{"a":"AT&T\n\t\u00a0 \"x\""}`, ""},
		"no-break space":            {"10\u00a0kg", ""},
		"emoji of several runes":    {"👩\u200d🚀 ❤️", ""},
		"a letter with its accent":  {"e\u0301", ""},
		"marks of direction":        {"א\u200f!", ""},
		"a path of Windows":         {`C:\temp\new`, ""},
		"tab and line end":          {"a\tb\r\n", `a\x09b\x0d\x0a`},
		"what looks like an escape": {`a\x09b`, `a\x5cx09b`},
		"terminal control":          {"\x1b[2J\u009b", `\x1b[2J\xc2\x9b`},
		"letters turned around":     {"a\u202eb", `a\xe2\x80\xaeb`},
		"separator of lines":        {"a\u2028b", `a\xe2\x80\xa8b`},
		"cut in a letter":           {"Z\xc3", `Z\xc3`},
		"nothing":                   {"", ""},
	} {
		t.Run(name, func(t *testing.T) {
			want := cmp.Or(c.want, c.in)
			require.Equal(t, want, Printable([]byte(c.in)))
			again, err := Unescape(want)
			require.NoError(t, err)
			require.Equal(t, c.in, string(again))
		})
	}
}

func FuzzPrintable(f *testing.F) {
	f.Add([]byte("a\\x41\x00\\"), []byte("\\\\x41"))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		text := Printable(a)
		require.False(t, strings.ContainsAny(text, "\t\r\n"))
		require.True(t, utf8.ValidString(text))
		again, err := Unescape(text)
		require.NoError(t, err)
		require.Equal(t, string(a), string(again))
		require.Equal(t, bytes.Equal(a, b), text == Printable(b))
	})
}
