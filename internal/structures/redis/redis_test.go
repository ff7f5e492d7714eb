package redis

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestMatch: the patterns of Redis.
func TestMatch(t *testing.T) {
	for _, c := range []struct {
		pattern, text string
		want          bool
	}{
		{"", "", true}, {"", "a", false}, {"a", "", false}, {"*", "", true}, {"**", "abc", true}, {"a*c", "abbc", true}, {"a*c", "abcd", false},
		{"h?llo", "hello", true}, {"h?llo", "hllo", false}, {"h[ae]llo", "hallo", true}, {"h[^e]llo", "hello", false}, {"h[^e]llo", "hallo", true},
		{"h[a-c]llo", "hbllo", true}, {"h[c-a]llo", "hbllo", true}, {"h[a-c]llo", "hdllo", false}, {`h[\]]llo`, "h]llo", true}, {`\*`, "*", true}, {`\*`, "a", false},
		{"[ab", "a", true}, {"*a*b", "xaxab", true}, {"*a*b", "xaxa", false}, {"?", "\xff", true}, {`a\`, `a\`, true}, {"[", "a", false}, {"[]", "a", false},
	} {
		require.Equal(t, c.want, Match([]byte(c.pattern), []byte(c.text)), "%s %s", c.pattern, c.text)
	}
	// A matcher that backtracks to every star would need more than 2^2000 steps for this, and would never return.
	require.False(t, Match([]byte(strings.Repeat("*a", 2000)+"b"), []byte(strings.Repeat("a", 4000))))
}

// FuzzMatch: without sets, patterns are those of package filepath, whose star stops at a slash.
func FuzzMatch(f *testing.F) {
	f.Add("a*?b", "axyb")
	f.Fuzz(func(t *testing.T, pattern, text string) {
		Match([]byte(pattern), []byte(text))
		if strings.ContainsAny(pattern+text, `[]/\`) || strings.ToValidUTF8(pattern+text, "") != pattern+text || len(pattern+text) != len([]rune(pattern+text)) {
			return
		}
		want, err := filepath.Match(pattern, text)
		require.NoError(t, err)
		require.Equal(t, want, Match([]byte(pattern), []byte(text)))
		if want {
			require.True(t, strings.HasPrefix(text, string(Prefix([]byte(pattern)))))
		}
	})
}

func TestPrefix(t *testing.T) {
	for pattern, want := range map[string]string{"": "", "*": "", "user:*": "user:", `a\*b?`: "a*b", "abc": "abc", `a\`: `a\`, "a[b]": "a"} {
		require.Equal(t, want, string(Prefix([]byte(pattern))), pattern)
	}
}

// FuzzDecodeRequest: a node decodes requests of any client. What it accepts is what Encode writes.
func FuzzDecodeRequest(f *testing.F) {
	r := Request{V3: true, Watched: []Watched{{Key: []byte("a"), Written: 7}}, Commands: [][][]byte{{[]byte("set"), []byte("a"), {}}}}
	f.Add(r.Encode())
	f.Add([]byte{0, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeRequest(b)
		if err != nil {
			return
		}
		again, err := DecodeRequest(r.Encode())
		require.NoError(t, err)
		require.Equal(t, r, again)
	})
}

// TestLongRequest: a client may send any argument, and the memory for its parts is bounded.
func TestLongRequest(t *testing.T) {
	_, err := DecodeRequest(make([]byte, MaxRequestBytes+1))
	require.ErrorContains(t, err, "the limit is")
}
