package moment

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/hlc"
)

const newYear = 1767225600000

func TestParse(t *testing.T) {
	midnight := Time{At: hlc.Make(newYear, 0)}
	for text, want := range map[string]Time{
		"1767225600000.00001":       {At: hlc.Make(newYear, 1)},
		"2026-01-01T00:00:00Z":      midnight,
		"2026-01-01t00:00:00z":      midnight,
		"2026-01-01T01:00:00+01:00": midnight,
		"2026-01-01 01:00:00+01":    midnight,
		"2026-01-01 01:00:00 +0100": midnight,
		"2025-12-31 19:00-05:00":    midnight,
		"2026-01-01 00:00 UTC":      midnight,
		"2026-01-01T00:00:00.25Z":   {At: hlc.Make(newYear+250, 0)},
		Format(midnight.At):         midnight,
		"-15m":                      {Ago: 15 * time.Minute},
		"15m ago":                   {Ago: 15 * time.Minute},
		"-1h30m":                    {Ago: 90 * time.Minute},
		"-2d":                       {Ago: 48 * time.Hour},
	} {
		got, err := Parse(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
	for _, text := range []string{"", "0.00000", "15m", "--15m", "-1.00000", "-0s", "-", "yesterday", "1767225600", "2026-01-01", "1969-01-01T00:00:00Z"} {
		_, err := Parse(text)
		require.ErrorContains(t, err, "expected a timestamp", text)
	}
	for _, text := range []string{"2026-01-01T00:00:00", "2026-01-01 00:00", "2026-01-01 00:00:00.5"} {
		_, err := Parse(text)
		require.ErrorContains(t, err, "has no zone", text)
	}
}

func TestResolve(t *testing.T) {
	now := func() (hlc.Timestamp, error) { return hlc.Make(newYear, 7), nil }
	broken := func() (hlc.Timestamp, error) { return 0, io.EOF }

	at, err := Resolve(Time{Ago: time.Second}, now)
	require.NoError(t, err)
	require.Equal(t, hlc.Make(newYear-1000, 7), at)

	at, err = Resolve(Time{Ago: 100 * 365 * 24 * time.Hour}, now)
	require.NoError(t, err)
	require.NotZero(t, at, "a time before 1970 must not read the present")

	at, err = Resolve(Time{At: 5}, broken)
	require.NoError(t, err)
	require.EqualValues(t, 5, at)

	_, err = Resolve(Time{Ago: time.Second}, broken)
	require.ErrorIs(t, err, io.EOF)
}
