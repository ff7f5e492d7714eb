package raftstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

// procedureFunc is a Procedure that returns a string.
type procedureFunc func(*Home) (string, error)

func (f procedureFunc) Run(h *Home) (*locuspb.CallResponse, error) {
	result, err := f(h)
	return &locuspb.CallResponse{Result: []byte(result)}, err
}

// appending returns a procedure that appends x to the values of some keys, ignores all errors, and returns the last value.
func appending(to ...string) procedureFunc {
	return func(h *Home) (result string, _ error) {
		for _, k := range to {
			old, _, _ := h.Get(key(k))
			result = string(old) + "x"
			_ = h.Write(&locuspb.Mutation{Key: key(k), Value: []byte(result)})
		}
		return result, nil
	}
}

// atHome sends the call with a number to a home, and settles. Number 1 is the call of runOf.
func (b *bank) atHome(number uint64, home string, f procedureFunc) *pending {
	n := b.leaseholder(b.rangeOf(home))
	id := b.rangeOf(home)
	p := &pending{}
	req := b.sessions.with(number, &locuspb.Request{Op: &locuspb.Request_Procedure{Procedure: &locuspb.CallRequest{Key: key(home)}}})
	info, _ := n.Range(id)
	req.RangeId, req.BoundsEpoch = uint64(id), info.Descriptor.Epoch.Bounds
	n.DoWith(req, RequestOptions{Procedure: f}, func(resp *locuspb.Response) { p.resp, p.calls = resp, p.calls+1 })
	b.settle()
	return p
}

func (b *bank) returned(p *pending, result string) {
	b.t.Helper()
	require.True(b.t, p.answered())
	b.must(p.err())
	require.Equal(b.t, result, string(p.resp.GetCall().GetResult()))
}

// Rule T28: each run is a version of its own, as in the transaction loop. Otherwise a trigger would miss its change.
func TestT28EachRunIsAVersion(t *testing.T) {
	b := newBank(t)
	b.node(1).exec.hold(true, QueueEval)
	first, second := b.atHome(1, "h", appending("a")), b.atHome(2, "h", appending("a"))
	b.node(1).exec.hold(false, QueueEval)
	b.settle()
	b.returned(second, "10xx")
	require.Less(t, first.ts(), second.ts())
}

// Rule T28: runs on one key share an entry, and each has a timestamp of its own (rule A5).
func TestT28RunsShareEntries(t *testing.T) {
	b := newBank(t)
	n := b.node(1)
	n.opts.Gate.Raise(version.SafeDefaults)
	before := n.Collect().ProposedEntries
	n.exec.hold(true, QueueEval)
	token := b.at("a", put("a", "v"))
	first, second := b.atHome(1, "h", appending("a")), b.atHome(2, "h", appending("a"))
	n.exec.hold(false, QueueEval)
	b.settle()
	b.returned(first, "vx")
	b.returned(second, "vxx")
	require.Less(t, token.ts(), first.ts())
	require.Less(t, first.ts(), second.ts())
	require.EqualValues(t, 1, n.Collect().ProposedEntries-before)
}

// TestOnlyLongRunsAtHomeAreSlow: slow runs wait in the fair queue, and get an entry each.
func TestOnlyLongRunsAtHomeAreSlow(t *testing.T) {
	for took, shared := range map[time.Duration]bool{2 * time.Millisecond: true, 16 * time.Millisecond: false} {
		c := newCrowd(t)
		b := &bank{testCluster: c.testCluster, sessions: newTestSession('t', hlc.FromTime(testEpoch))}
		b.node(1).exec.hold(true, QueueEval)
		var runs []*pending
		for number := range uint64(40) {
			runs = append(runs, b.atHome(1+number, "h", func(h *Home) (string, error) {
				b.elapse(took)
				return "", h.Write(&locuspb.Mutation{Key: key(fmt.Sprint("a", number)), Delete: true})
			}))
		}
		b.node(1).exec.hold(false, QueueEval)
		c.live(2 * time.Second)
		b.returned(runs[39], "")
		require.Equal(t, shared, runs[38].ts() == runs[39].ts(), took)
	}
}

// Rule T28: whichever path stores an outcome first decides, also after a split and an election.
func TestT28BothPathsShareTheOutcome(t *testing.T) {
	for name, first := range map[string]func(*bank) *pending{
		"a write at home":  func(b *bank) *pending { return b.atHome(1, "h", appending("b")) },
		"a result at home": func(b *bank) *pending { return b.atHome(1, "h", appending()) },
		"an error at home": func(b *bank) *pending {
			return b.atHome(1, "h", func(h *Home) (string, error) { return "", &api.FunctionError{Code: 1} })
		},
		"a commit of the loop": func(b *bank) *pending { return b.at("h", b.runOf("b=1 q=1")) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBank(t)
			outcome := first(b)
			b.split(testRange, "g", 21)
			b.elect(21, 3)
			for _, retry := range []*pending{b.atHome(1, "h", appending("i")), b.at("h", b.runOf("i=2"))} {
				b.tick(1)
				require.Equal(t, outcome.err(), retry.err())
				require.Equal(t, string(outcome.resp.GetCall().GetResult()), string(retry.resp.GetCall().GetResult()))
			}
			b.want("i", "")
		})
	}
}

func TestT28ARunThatLeavesHasNoEffect(t *testing.T) {
	b := newBank(t)
	before := b.node(1).Collect().ProposedEntries
	require.True(t, LeftHome(b.atHome(1, "h", appending("a", "p", "b")).resp))
	require.Equal(t, before, b.node(1).Collect().ProposedEntries)
	b.want("a", "10")
	b.returned(b.at("h", b.runOf("b=2")), "b=2")
}

func TestT28ARetryAtHomeWaitsForTheDelivery(t *testing.T) {
	b := newBank(t)
	b.keep("Advance", "Unlock", "Settle")
	b.at("h", b.runOf("p=15"))
	retry := b.waits(b.atHome(1, "h", appending("a")))
	b.sendKept()
	b.tick(2)
	b.returned(retry, "p=15")
}

func TestT28RunsWaitForLocks(t *testing.T) {
	for name, access := range map[string]procedureFunc{
		"get": func(h *Home) (string, error) { _, _, _ = h.Get(key("p")); return "", nil },
		"scan": func(h *Home) (string, error) {
			return "", h.Scan(h.Span(), true, func(_, _ []byte) bool { return true })
		},
		"write": func(h *Home) (string, error) { return "", h.Write(&locuspb.Mutation{Key: key("p"), Delete: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBank(t)
			lock := b.lock(1, "p")
			p := b.waits(b.atHome(1, "q", access))
			b.returned(b.atHome(2, "q", appending("q")), "x")
			b.unlock(lock, "p=20")
			b.returned(p, "")
		})
	}
}

// Rule T28: a run waits for a reservation, and leaves for the loop before it would end that reservation.
func TestT28RunsWaitForReservations(t *testing.T) {
	b := newBank(t)
	read := b.reserve(1, "p")
	impatient := b.waits(b.atHome(101, "p", appending("p")))
	b.renewFor(7, 1, "p")
	require.True(t, LeftHome(impatient.resp))
	patient := b.waits(b.atHome(102, "p", appending("p")))
	b.must(b.commitAs(1, "p=15", read).err())
	b.returned(patient, "15x")
}

// Rule A9: a full disk refuses a run that adds data, and that is not its outcome.
func TestT28AFullDiskIsNotAnOutcome(t *testing.T) {
	full := fullRanges{}
	b := newBank(t, func(o *Options) { o.Disks = full })
	full[testRange] = true
	want[*api.DiskFullError](t, "a put", b.atHome(1, "h", appending("b")).err())
	b.returned(b.atHome(2, "h", func(h *Home) (string, error) { return "", h.Write(&locuspb.Mutation{Key: key("a"), Delete: true}) }), "")
	clear(full)
	b.returned(b.atHome(1, "h", appending("b")), "x")
}

func TestT28ScansMergeTheOverlay(t *testing.T) {
	b := newBank(t)
	b.must(b.at("b", b.transaction("b=1 d=1 f=1 h=1")).err())
	b.node(1).exec.hold(true, QueueApply)
	b.at("c", b.transaction("c=2 -d f=2 g=2"))
	scans := map[string]string{"a-l": "a10 b1 c2 f2 g2 h1", "c-g": "c2 f2", "b-ff": "b1 c2 f2", "d-e": "", "a-c": "a10 b1"}
	runs := 0
	p := b.atHome(100, "h", func(h *Home) (string, error) {
		runs++
		for bounds, records := range scans {
			start, end, _ := strings.Cut(bounds, "-")
			var forward, backward []string
			span := keys.Span{Start: key(start), End: key(end)}
			name := func(k, v []byte) string { return string(k[len(key("")):]) + string(v) }
			b.must(h.Scan(span, false, func(k, v []byte) bool { forward = append(forward, name(k, v)); return true }))
			b.must(h.Scan(span, true, func(k, v []byte) bool { backward = append([]string{name(k, v)}, backward...); return true }))
			require.Equal(t, records, strings.Join(forward, " "), bounds)
			require.Equal(t, forward, backward, bounds)
		}
		return "", nil
	})
	require.Equal(t, 1, runs)
	b.waits(p) // rule A3
	b.node(1).exec.hold(false, QueueApply)
	b.settle()
	b.returned(p, "")
}
