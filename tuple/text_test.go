package tuple_test

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/tuple"
)

func TestText(t *testing.T) {
	type name string
	id := tuple.UUID{0x12, 0x3e, 15: 1}
	for text, elements := range map[string]tuple.Tuple{
		`()`:                                        nil,
		`("acme", 7)`:                               {name("acme"), uint8(7)},
		`(null, true, -7, 18446744073709551615)`:    {nil, true, -7, uint64(math.MaxUint64)},
		`(7.0, 0.5, 1e+21, NaN, +Inf, -Inf)`:        {7.0, float32(0.5), 1e21, math.NaN(), math.Inf(1), math.Inf(-1)},
		`("a\", )\n", "Zoë", b"\x00\xff", "")`:      {"a\", )\n", "Zoë", []byte{0, 0xff}, ""},
		`(123e0000-0000-0000-0000-000000000001)`:    {id},
		`(1970-01-01T00:00:01.5Z, @-99999999999+1)`: {time.Unix(1, 5e8), time.Unix(-99999999999, 1)},
	} {
		require.Equal(t, text, elements.String())
		parsed, err := tuple.Parse(text)
		require.NoError(t, err)
		require.Equal(t, tuple.MustPack(elements...), tuple.MustPack(parsed...), text)
	}
	parsed, err := tuple.Parse(` ( 'a"\n',nil , 1970-01-01T01:00:00+01:00, 123E0000-0000-0000-0000-000000000001,) `)
	require.NoError(t, err)
	require.Equal(t, tuple.Tuple{`a"\n`, nil, time.Unix(0, 0).UTC(), id}, parsed)
}

func TestParseNamesTheMistake(t *testing.T) {
	for text, want := range map[string]string{
		`"acme", 7`:              "must be in parentheses",
		`("acme"`:                "must be in parentheses",
		`(1, acme)`:              `element 1: "acme" is not a number`,
		`("acme" 7)`:             `element 0 must be followed by a comma, not by "7"`,
		`("acme)`:                "element 0: the string has no closing quote",
		`('acme)`:                "element 0: the string has no closing quote",
		`(1,,2)`:                 "element 1: it is empty",
		`(18446744073709551616)`: "is not an integer of 64 bits",
		`(2026-01-02)`:           "a time in RFC 3339",
	} {
		_, err := tuple.Parse(text)
		require.ErrorContains(t, err, want, text)
	}
}

func requireTextRoundTrip(t *testing.T, elements tuple.Tuple) {
	text := elements.String()
	parsed, err := tuple.Parse(text)
	require.NoError(t, err, text)
	require.Equal(t, tuple.MustPack(elements...), tuple.MustPack(parsed...), text)
	require.False(t, strings.ContainsFunc(text, unicode.IsControl), text)
}

func TestTextRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for range 20_000 {
		requireTextRoundTrip(t, randomTuple(r))
	}
}

func FuzzText(f *testing.F) {
	f.Add([]byte(`("a", b"\x00", 'c', -1, 2.5, null, 2026-01-02T03:04:05Z, @1+2)`))
	f.Add(tuple.MustPack("a", 1, 2.5, time.Unix(1, 2), tuple.UUID{1}, []byte{0}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if elements, err := tuple.Unpack(b); err == nil {
			requireTextRoundTrip(t, elements)
		}
		if elements, err := tuple.Parse(string(b)); err == nil {
			requireTextRoundTrip(t, elements)
		}
	})
}
