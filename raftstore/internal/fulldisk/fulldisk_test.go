package fulldisk

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/raftstore/internal/entry"
)

func TestA9KindsOfWrites(t *testing.T) {
	// write has the lengths of a key's values before and after; -1 stands for no record.
	type write struct {
		before, after int
		expires       bool
	}
	const refused Kind = -1
	for name, tc := range map[string]struct {
		writes       []write
		want, upkeep Kind
	}{
		"a new record":                {[]write{{-1, 0, false}}, refused, Draining},
		"a new record that expires":   {[]write{{-1, 0, true}}, refused, Draining},
		"an overwrite":                {[]write{{9, 5, false}}, refused, Holding},
		"a renewal":                   {[]write{{9, 9, true}}, Expiring, Holding},
		"a larger record that ends":   {[]write{{9, 10, true}}, refused, Draining},
		"a renewal and an overwrite":  {[]write{{9, 9, false}, {9, 9, true}}, refused, Holding},
		"a delete and a counter":      {[]write{{100, -1, false}, {2, 2, false}}, Draining, Holding},
		"a move":                      {[]write{{9, -1, false}, {-1, 9, false}}, refused, Holding},
		"a delete that finds nothing": {[]write{{-1, -1, false}, {1000, -1, false}, {-1, 0, false}, {-1, 0, false}}, refused, Holding},
	} {
		var e Effect
		for _, w := range tc.writes {
			old, put := 0, entry.DataWrite{Value: make([]byte, max(w.after, 0)), Delete: w.after < 0}
			if w.before >= 0 {
				old = (&entry.DataWrite{Value: make([]byte, w.before)}).Size()
			}
			if w.expires {
				put.Expires = 1
			}
			e.Add(&put, old)
		}
		for upkeep, want := range map[bool]Kind{false: tc.want, true: tc.upkeep} {
			got, ok := e.Kind(upkeep)
			if !ok {
				got = refused
			}
			require.Equal(t, want, got, "%s; upkeep: %t", name, upkeep)
		}
	}
}

func TestA9AllowancesBoundTheVersions(t *testing.T) {
	const (
		free   = 1 << 30
		size   = 1 << 20
		window = 10 * time.Minute
	)
	var a Allowance
	takeAll := func(k Kind, free int64, now time.Duration) (taken int) {
		for a.Take(k, size, free, window, now) {
			taken += size
		}
		return taken
	}
	require.Equal(t, free/8, takeAll(Draining, free, 0))
	require.Equal(t, free/4, takeAll(Holding, free, 0), "another kind has its own allowance")
	require.Equal(t, free/16, takeAll(Draining, free, window/2))
	require.Equal(t, free/8, takeAll(Draining, free, 100*window), "an unused allowance does not accumulate")
	require.Equal(t, free/32, takeAll(Draining, free/4, 101*window), "it shrinks with the free space")
	require.Equal(t, leastFree/8, takeAll(Draining, 0, 102*window))
}
