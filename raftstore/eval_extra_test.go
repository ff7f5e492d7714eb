package raftstore

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
)

// putMany puts a value under the first key, and under the others as extra mutations.
func putMany(value, first string, extra ...string) *locuspb.Request {
	req := put(first, value)
	for _, k := range extra {
		req.GetWrite().Extra = append(req.GetWrite().Extra, &locuspb.Mutation{Key: key(k), Value: []byte(value)})
	}
	return req
}

func (p *pending) wroteExtra(t *testing.T, want ...bool) {
	t.Helper()
	require.True(t, p.answered())
	require.NoError(t, p.err())
	require.Equal(t, want, p.resp.GetWrite().GetExtraWritten())
}

// Rule B7: the answer is lost, and the range splits between the keys. If the retry reported the key of the other side
// as skipped, the client would write it again, over the value of a later write.
func TestB7RetryAfterASplitGetsTheOriginalResult(t *testing.T) {
	c := newTestCluster(t, 3)
	s := newTestSession(1, c.node(1).clock.Now())
	old := c.ok(testRange, put("z", "old"))
	command := func() *locuspb.Request { return s.with(1, asking(putMany("bulk", "n", "o", "z"))) }
	first := c.ok(testRange, command())
	c.split(testRange, "m", 100)
	c.split(100, "t", 101)
	c.elect(100, c.leaseholder(100).id%3+1)
	c.ok(100, put("o", "later"))

	retry := c.ok(100, command())
	retry.wroteExtra(t, true, true)
	require.Equal(t, first.ts(), retry.ts())
	require.Equal(t, []uint64{0, uint64(old.ts())}, retry.resp.GetWrite().ExtraReplaced)
	require.Equal(t, "later", c.ok(100, get("o")).value())
	require.Equal(t, "bulk", c.ok(101, get("z")).value())
}

// Rule B7: a range writes no key outside its bounds, and a delayed copy of a command does not write what was skipped.
func TestB7SkippedMutationsStaySkipped(t *testing.T) {
	c := newTestCluster(t, 3)
	s := newTestSession(1, c.node(1).clock.Now())
	c.ok(testRange, put("c", "old"))
	c.split(testRange, "m", 100)
	command := func() *locuspb.Request {
		req := s.with(1, putMany("bulk", "a", "b", "c", "z"))
		req.GetWrite().ExtraIfAbsent = true
		return req
	}
	c.ok(testRange, command()).wroteExtra(t, true, false, false)
	require.Equal(t, "old", c.ok(testRange, get("c")).value())
	c.ok(testRange, write(&locuspb.Mutation{Key: key("c"), Delete: true}))
	c.ok(testRange, command()).wroteExtra(t, true, false, false)
	require.False(t, c.ok(testRange, get("c")).resp.GetGet().Found)
	require.False(t, c.ok(100, get("z")).resp.GetGet().Found)

	refused := putMany("bulk", "a", "d")
	refused.GetWrite().Conditions = []*locuspb.Condition{{Key: key("a"), Kind: locuspb.Condition_ABSENT}}
	want[*api.ConditionError](t, "the write's own condition", c.do(c.leaseholder(testRange), testRange, refused).err())
	require.False(t, c.ok(testRange, get("d")).resp.GetGet().Found)
}

func TestB7LockedKeysAreSkipped(t *testing.T) {
	b := newBank(t)
	m := b.lock(1, "p")
	b.lock(2, "?r")
	b.at("o", putMany("bulk", "o", "p", "q", "r")).wroteExtra(t, false, true, false)
	b.unlock(m, "p=15")
	b.want("p", "15")
	b.want("q", "bulk")
}

// Rules B7 and A5: an extra mutation shares its timestamp neither with an earlier write of its key nor with a later one.
func TestB7ATimestampNamesOneVersion(t *testing.T) {
	c := newTestCluster(t, 3)
	lead := c.leaseholder(testRange)
	lead.exec.hold(true, QueueEval)
	before := lead.send(testRange, put("b", "before"))
	many := lead.send(testRange, putMany("bulk", "a", "b", "c"))
	after := lead.send(testRange, put("c", "after"))
	lead.exec.hold(false, QueueEval)
	c.settle()
	require.Equal(t, before.ts(), many.ts())
	many.wroteExtra(t, false, true)
	require.Greater(t, after.ts(), many.ts())
	require.Equal(t, "before", c.ok(testRange, getAt("b", many.ts())).value())
	require.Equal(t, "bulk", c.ok(testRange, getAt("c", many.ts())).value())
}

func TestB7ExtraMutationsExpireAndDelete(t *testing.T) {
	c := newTestCluster(t, 1)
	c.ok(testRange, put("c", "old"))
	req := put("a", "bulk")
	req.GetWrite().Extra = []*locuspb.Mutation{{Key: key("b"), TtlMs: 60_000}, {Key: key("c"), Delete: true}}
	at := c.ok(testRange, req).ts()
	require.Zero(t, c.ok(testRange, get("a")).resp.GetGet().Expires)
	require.EqualValues(t, at.Add(time.Minute), c.ok(testRange, get("b")).resp.GetGet().Expires)
	require.False(t, c.ok(testRange, get("c")).resp.GetGet().Found)
}

func TestB7Limits(t *testing.T) {
	largest := &locuspb.WriteResponse{
		Replaced: new(uint64(math.MaxUint64)), ExtraWritten: make([]bool, message.MaxExtra),
		ExtraReplaced: slices.Repeat([]uint64{math.MaxUint64}, message.MaxExtra),
	}
	require.LessOrEqual(t, largest.SizeVT(), maxKeptResult)

	c := newTestCluster(t, 1)
	do := func(req *locuspb.Request) error { return c.do(c.node(1), testRange, req).err() }
	var names []string
	for i := range message.MaxExtra + 1 {
		names = append(names, fmt.Sprintf("k%03d", i))
	}
	require.NoError(t, do(putMany("v", "a", names[1:]...)))
	want[*api.LimitError](t, "too many", do(putMany("v", "a", names...)))
	want[*api.LimitError](t, "too large", do(putMany(string(make([]byte, keys.MaxValueLen)), "a", names[:8]...)))
	want[*api.InvalidArgumentError](t, "the write's own key", do(putMany("v", "a", "a")))
	want[*api.InvalidArgumentError](t, "a repeated key", do(putMany("v", "a", "b", "c", "b")))
	batch := putMany("v", "a", "b")
	batch.GetWrite().Mutations = append(batch.GetWrite().Mutations, &locuspb.Mutation{Key: key("b")})
	want[*api.InvalidArgumentError](t, "a batch", do(batch))
}
