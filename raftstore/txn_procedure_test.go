package raftstore

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// adding returns a transaction that is anchored at a, and adds n to some keys.
func (b *bank) adding(writes string, n int64, to ...string) *locuspb.Request {
	req := b.transaction(writes)
	t := req.GetTransact()
	t.Anchor = key("a")
	for _, k := range to {
		t.Adds = append(t.Adds, &locuspb.Add{Key: key(k), Delta: n})
	}
	return req
}

// runOf returns the commit of one run of a procedure whose home is h. Its result is its writes. All runs belong to one call.
func (b *bank) runOf(writes string, reads ...*locuspb.Read) *locuspb.Request {
	return b.sessions.with(1, &locuspb.Request{Op: &locuspb.Request_Transact{Transact: &locuspb.TransactRequest{
		Mutations: mutationsOf(writes), Reads: reads, Anchor: key("h"),
		Outcome: &locuspb.Outcome{Result: &locuspb.CallResponse{Result: []byte(writes)}},
	}}})
}

// Rule T23: an add uses the value that its key has under the lock, or at the commit.
func TestT23AddsAreEvaluatedAtTheCommit(t *testing.T) {
	b := newBank(t)
	b.keep("Lock")
	first, second := b.at("a", b.adding("q=x", 1, "r", "p", "a")), b.at("a", b.adding("", -5, "a", "p"))
	b.ok(testRange, put("a", "100"))
	b.ok(participant, put("p", "200"))
	b.sendKept()
	b.tick(2)
	b.must(first.err())
	b.must(second.err())
	for name, req := range map[string]*locuspb.Request{
		"not an integer":    b.adding("b=1", 1, "a", "q"),
		"overflow":          b.adding("b=1 p=1", math.MaxInt64, "a"),
		"added twice":       b.adding("b=1", 1, "p", "p"),
		"added and written": b.adding("b=1 p=1", 1, "p"),
	} {
		want[*api.InvalidArgumentError](t, name, b.at("a", req).err())
	}
	for k, v := range map[string]string{"a": "96", "b": "", "p": "196", "q": "x", "r": "1"} {
		b.want(k, v)
	}
	require.Zero(t, b.locked())
}

// Rule T24: the first outcome of a call is its only one, even if it wrote nothing.
//
// *Breaks:* a retry computes other keys, and two orders exist.
func TestT24TheHomeKeepsTheOutcome(t *testing.T) {
	for _, writes := range []string{"", "b=1", "q=1", "b=1 q=1"} {
		b := newBank(t)
		first := b.at("h", b.runOf(writes))
		b.must(first.err())
		b.split(testRange, "g", 21)
		b.elect(21, 3)
		for _, other := range []string{"i=2", "r=2"} {
			retry := b.at("h", b.runOf(other))
			b.tick(1)
			b.must(retry.err())
			require.Equal(t, first.ts(), retry.ts())
			require.Equal(t, writes, string(retry.resp.GetCall().Result))
			b.want(other[:1], "")
		}
	}
}

func TestT24AnErrorIsAnOutcome(t *testing.T) {
	b := newBank(t)
	failed := b.runOf("")
	failed.GetTransact().Outcome = &locuspb.Outcome{Error: api.ToProto(&api.FunctionError{Code: 1})}
	want[*api.FunctionError](t, "the first run", b.at("h", failed).err())
	want[*api.FunctionError](t, "a later run", b.at("h", b.runOf("p=1")).err())
	b.want("p", "10")
}

// Rule T9 also holds for a retry that, unlike the run that has committed, needs no other range.
func TestT24ARetryWaitsForTheDelivery(t *testing.T) {
	b := newBank(t)
	b.keep("Advance", "Unlock", "Settle")
	b.at("h", b.runOf("p=15"))
	retry := b.waits(b.at("h", b.runOf("")))
	b.sendKept()
	b.tick(2)
	b.must(retry.err())
}

// Rule T25: a conflict ends only its run.
//
// *Breaks:* a call with a request ID fails at its first conflict.
func TestT25AConflictIsNotAnOutcome(t *testing.T) {
	b := newBank(t)
	for _, k := range []string{"a", "p"} {
		req := b.runOf("b=1", b.read(k))
		req.Session.Retry = true
		b.ok(b.rangeOf(k), put(k, "11"))
		want[*api.ConflictError](t, k, b.at("h", req).err())
	}
	b.must(b.at("h", b.runOf("b=2")).err())
	b.want("b", "2")
}

// Rule T23: no limit counts the old values of adds, so a lock must not return them whole.
func TestT23ALockReturnsOnlyIntegers(t *testing.T) {
	b := newBank(t)
	b.ok(participant, put("p", strings.Repeat("0", 10_000)+"7"))
	b.ok(participant, put("q", strings.Repeat("x", 10_000)))
	b.keep("Lock")
	both := b.at("a", b.adding("", 1, "p", "q"))
	size, done := 0, b.kept[0].done
	b.kept[0].done = func(resp *locuspb.Response) {
		size = resp.SizeVT()
		done(resp)
	}
	b.sendKept()
	want[*api.InvalidArgumentError](t, "not an integer", both.err())
	require.Less(t, size, 200)
	b.must(b.at("a", b.adding("", 1, "p")).err())
	b.want("p", "8")
}
