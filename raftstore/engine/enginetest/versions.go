package enginetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
)

// testAllVersions compares Engine.Versions with a list of all writes, for all spans between some keys that are prefixes of
// each other.
func testAllVersions(t *testing.T, e engine.Engine) {
	const last, discard = 60, 20
	names := []string{"a", "a\x00", "a\xff", "a\xff\xff", "ab", "b", "b\x00", "c"}
	slices.Sort(names)
	rng := rand.New(rand.NewPCG(1, 1))
	written := make(map[string][]engine.Record) // newest first
	for seq := ids.Seq(1); seq <= last; seq++ {
		var ops []engine.Op
		for _, i := range rng.Perm(len(names))[:3] {
			op := []engine.Op{del(names[i]), put(names[i], ""), put(names[i], strings.Repeat(fmt.Sprint(seq), 5))}[rng.IntN(3)]
			ops = append(ops, op)
			written[names[i]] = slices.Insert(written[names[i]], 0, engine.Record{Key: op.Key, Value: op.Value, Version: seq, Deleted: op.Delete})
		}
		apply(t, e, seq, ops...)
	}
	require.NoError(t, e.Sync())
	e.SetDiscard(discard)
	show := func(r engine.Record) string { return fmt.Sprintf("%q=%q@%d %v", r.Key, r.Value, r.Version, r.Deleted) }
	for i := range names {
		for j := i + 1; j <= len(names); j++ {
			span := keys.Span{Start: []byte(names[i])}
			if j < len(names) {
				span.End = []byte(names[j])
			}
			after := discard + ids.Seq(rng.IntN(10))
			upTo, limit := after+ids.Seq(rng.IntN(last)), 1+rng.IntN(100)
			var want, got []string
			for _, name := range names[i:j] {
				for _, r := range written[name] {
					if r.Version > after && r.Version <= upTo && len(want) < limit {
						want = append(want, show(r))
					}
				}
			}
			require.NoError(t, e.Versions(span, after, upTo, func(r engine.Record) bool {
				got = append(got, show(r))
				return len(got) < limit
			}))
			require.Equal(t, want, got, "%s above %d, up to %d", span, after, upTo)
		}
	}
	err := e.Versions(keys.Span{}, discard-1, last, func(engine.Record) bool { return true })
	require.ErrorAs(t, err, new(*engine.DiscardedError))
}
