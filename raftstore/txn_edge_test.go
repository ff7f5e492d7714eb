package raftstore

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// These tests have transactions meet the other parts of a store: limits, feeds, elections, splits and Raft snapshots.

// Rule T10: a scan with a limit waits for the lock of n. That deletes n, so the scan reaches p, whose lock has to count as well.
func TestT10ADeleteMakesAScanLonger(t *testing.T) {
	b := newBank(t)
	b.ok(participant, put("n", "1"))
	head := b.lock(1, "n")
	tx, _ := b.commitAhead(b.transaction("a=5 p=15"))
	b.must(tx.err())                                  // acknowledged
	b.node(3).wall = b.node(3).wall.Add(-testTimeout) // as in TestT9ANewLeaderWaitsForLocks
	b.elect(participant, 3)
	req := scan("m", "z")
	req.GetScan().Limit = 1
	s := b.waits(b.at("p", req))
	b.keep("Settle")
	b.unlock(head, "-n")
	b.sendKept()
	b.must(s.err())
	require.Equal(t, []string{"p=15"}, s.records(t), "read at %s, commit at %s", s.ts(), tx.ts())
}

// If a retry had the limit of undelivered writes recorded as its outcome, its client would get that for ever.
func TestOverloadIsNoOutcome(t *testing.T) {
	b := newBank(t)
	b.keep("Unlock", "Settle")
	for i := range maxUnlockBytes / keys.MaxValueLen {
		req := b.transaction("a=5 p" + counterKey(i) + "=")
		req.GetTransact().Mutations[1].Value = make([]byte, keys.MaxValueLen)
		b.must(b.at("a", req).err())
	}
	req := b.transaction("a=6 z=6")
	req.Session.Retry = true
	want[*api.OverloadedError](t, "while the outbox is full", b.at("a", req).err())
	b.sendKept()
	b.tick(20)
	b.must(b.at("a", b.transaction("a=7 y=7")).err())
	require.NoError(t, b.at("a", req).err(), "the outbox is empty")
}

// Rule W2: a watch that had begun would never deliver the change of a transaction that commits later, with a lower timestamp.
func TestW2ABeginningWaitsForLocks(t *testing.T) {
	b := newBank(t)
	b.keep("Lock")
	tx := b.at("a", b.transaction("a=5 p=15"))
	_, answer := b.grantKept()
	b.keep()
	b.drop[[2]ids.StoreID{2, 1}] = true // store 1 does not hear of the put, as if it had no replica of that range
	b.node(2).wall = b.node(2).wall.Add(5 * time.Millisecond)
	b.ok(participant, put("q", "1"))
	op := changesOf("p", "q", 0)
	op.Kind = locuspb.ChangesRequest_BEGIN
	begun := b.waits(b.node(2).readChanges(participant, op))
	answer()
	b.settle()
	b.must(tx.err())
	b.must(begun.err())
	require.Less(t, tx.ts(), begun.ts(), "so its change is not delivered")
}

// Rule Y2: neither would a trigger.
func TestY2ABeginningWaitsForLocks(t *testing.T) {
	b := newBank(t)
	m, begun := b.lock(1, "p"), false
	f := &Follow{Job: []byte("job"), Span: keys.Span{Start: key("m"), End: key("z")}, Deadline: hlc.Max}
	b.node(2).Follow(participant, f, func(_ Followed, err error) { begun = err == nil })
	b.settle()
	require.False(t, begun)
	b.unlock(m, "p=15")
	require.True(t, begun)
}

// Deliveries to a range that does not answer must not take all places of the due queue.
func TestAStuckRangeKeepsNoOthersLocked(t *testing.T) {
	b := newBank(t)
	b.split(participant, "r", 21)
	b.keeps = func(req *locuspb.Request) bool { // range 21 loses its quorum after it has granted the locks
		return req.GetUnlock() != nil && bytes.Compare(req.GetUnlock().Key, key("r")) >= 0
	}
	for i := range maxStarted {
		b.must(b.at("a", b.transaction("a=5 s"+counterKey(i)+"=1")).err())
	}
	b.must(b.at("a", b.transaction("b=5 p=15")).err()) // both of its ranges are healthy
	g := b.at("p", get("p"))
	b.tick(60)
	require.NoError(t, g.err())
}

// The most keys of the greatest length, with the most bytes, fit into the entries of a transaction.
func TestLargestCallOnKeys(t *testing.T) {
	b := newBank(t)
	long := func(s string) []byte { return key(s + strings.Repeat("x", keys.MaxKeyLen-len(s))) }
	call := &locuspb.CallRequest{Function: "f", Key: long("a"), Keys: [][]byte{long("a")}}
	for i := 1; i < api.MaxCallKeys; i++ {
		call.Keys = append(call.Keys, long(fmt.Sprint("p", i)))
	}
	b.eval = func(c *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		each := keys.MaxWriteBytes/len(c.Keys) - len(c.Key) - 2*keys.WriteOverhead
		for _, k := range c.Keys {
			if each >= 0 {
				if err := tx.Put(k, make([]byte, each), 0); err != nil {
					return nil, err
				}
			}
		}
		return &locuspb.CallResponse{}, nil
	}
	req := b.transaction("")
	req.GetTransact().Call = call
	p := b.at("a", req)
	b.healthy()
	b.must(p.err())
}

// Rule T9: whatever has happened to a participant, each kind of write gets a timestamp above an acknowledged commit.
func TestT9ForAllWrites(t *testing.T) {
	events := map[string]func(b *bank){
		"none":     func(b *bank) {},
		"election": func(b *bank) { b.node(3).wall = b.node(3).wall.Add(-testTimeout); b.elect(participant, 3) },
		"restart": func(b *bank) {
			b.node(2).takeCheckpoint()
			b.node(2).crash(true)
			b.node(2).wall = b.node(2).wall.Add(-testTimeout)
			b.node(2).start()
			b.settle()
			b.elect(participant, 2)
		},
		"election and split": func(b *bank) {
			b.node(3).wall = b.node(3).wall.Add(-testTimeout)
			b.elect(participant, 3)
			b.beginSplit(participant, "q", 21)
			b.settle()
		},
	}
	writes := map[string]func(b *bank) *locuspb.Request{
		"put":  func(b *bank) *locuspb.Request { return put("o", "1") },
		"call": func(b *bank) *locuspb.Request { return callOf("o", "append", "x") },
		"optimistic": func(b *bank) *locuspb.Request {
			r := callOf("o", "append", "x")
			r.GetCall().Optimistic = true
			return r
		},
		"one range":  func(b *bank) *locuspb.Request { return b.transaction("o=1 n=1") },
		"two ranges": func(b *bank) *locuspb.Request { return b.transaction("o=1 b=1") },
	}
	for e, event := range events {
		for w, write := range writes {
			t.Run(e+"/"+w, func(t *testing.T) {
				b := newBank(t)
				tx, _ := b.commitAhead(b.transaction("a=5 p=15"))
				b.must(tx.err())
				event(b)
				b.keep("Unlock", "Settle")
				p := b.at("o", write(b))
				if !p.answered() {
					b.sendKept()
					b.node(3).wall = b.node(2).wall // otherwise rule T8 goes on refusing the coordinator that was set back
					b.lose = nil                    // a refusal needs the heartbeats of testRange
					b.tick(3)
				}
				if p.err() != nil {
					p = b.at("o", write(b))
				}
				b.must(p.err())
				require.Greater(t, p.ts(), tx.ts())
			})
		}
	}
}

// Rule T12: commits, aborts and deletes of the same keys are read at every timestamp in every way, also after a restart and a split.
func TestT12Model(t *testing.T) {
	b := newBank(t, func(o *Options) { o.RowCacheBytes, o.ScanCacheBytes = 1<<20, 1<<20 })
	type state struct {
		at      hlc.Timestamp
		records []string
	}
	var states []state
	now := map[string]string{"p": "10"}
	note := func(at hlc.Timestamp) {
		var list []string
		for k, v := range now {
			list = append(list, k+"="+v)
		}
		slices.Sort(list)
		states = append(states, state{at, list})
	}
	for i, writes := range []string{"n=1 p=2 s=3", "-n q=4 -s", "", "n=5 -p -q s=6", "-n -s", "p=7 q=8"} {
		note(b.ok(participant, put("o", fmt.Sprint(i))).ts() - 1)
		now["o"] = fmt.Sprint(i)
		m := withWrites(b.lock(byte(1+i), "n p q s"), writes)
		note(hlc.Timestamp(m.Granted))
		for _, w := range mutationsOf(writes) {
			k := string(w.Key[len(key("")):])
			if w.Delete {
				delete(now, k)
			} else {
				now[k] = string(w.Value)
			}
		}
		note(hlc.Timestamp(m.Granted) + 1)
		b.elapse(time.Millisecond)
		now["r"] = fmt.Sprint(i)
		note(b.ok(participant, put("r", fmt.Sprint(i))).ts())
		b.unlock(m, "")
		b.tick(1)
	}
	b.tick(15)
	check := func(from string) {
		for _, n := range b.nodes {
			for _, st := range states {
				for limit := range 5 {
					for mode := range 4 {
						reverse := mode&1 == 1
						expected := slices.DeleteFunc(slices.Clone(st.records), func(r string) bool { return r < from })
						if reverse {
							slices.Reverse(expected)
						}
						if limit > 0 {
							expected = expected[:min(limit, len(expected))]
						}
						var all []string
						for s := scan(from, "z"); ; {
							op := s.GetScan()
							s.Consistency = getAt("", st.at).Consistency
							op.Reverse = reverse
							op.MaxBytes = uint64(mode / 2)
							if limit > 0 {
								op.Limit = uint64(limit - len(all))
							}
							p := b.do(n, b.rangeOf(from), s)
							b.must(p.err())
							resume := p.resp.GetScan().Resume
							all = append(all, p.records(t)...)
							if len(resume) == 0 {
								break
							} else if reverse {
								op.Span.End = resume
							} else {
								op.Span.Start = resume
							}
						}
						require.Equal(t, fmt.Sprint(expected), fmt.Sprint(all), "store %s at %s limit %d mode %d", n.id, st.at, limit, mode)
					}
				}
			}
		}
	}
	check("m")
	b.node(3).crash(false)
	b.node(3).start()
	b.tick(30)
	check("m")
	b.split(participant, "p", 21)
	check("p")
}

// Rule T12: a reader waits while its range is split, or while a Raft snapshot is its replica's only source.
func TestT12SplitsAndSnapshots(t *testing.T) {
	t.Run("split", func(t *testing.T) {
		b := newBank(t)
		commit := b.commitHalf("a=5 p=15")
		b.elapse(1100 * time.Millisecond)
		p := b.waits(b.at("p", getAt("p", commit)))
		b.split(participant, "o", 21)
		require.Error(t, p.err())
		p = b.waits(b.at("p", getAt("p", commit)))
		b.sendKept()
		require.Equal(t, "15", p.value())
	})
	t.Run("snapshot", func(t *testing.T) {
		b := newBank(t)
		b.removeOn(participant, 3)
		b.tick(20)
		b.node(3).RemoveReplica(participant, 3)
		b.settle()
		commit := b.commitHalf("a=5 p=15")
		b.elapse(20 * time.Millisecond)
		b.addLearner(participant, 3)
		later := b.ok(participant, put("q", "1")).ts()
		b.ok(participant, getAt("q", later))
		p := b.node(3).send(participant, getAt("p", later))
		old := b.node(3).send(participant, getAt("p", commit))
		b.settle()
		b.waits(p)
		b.sendKept()
		require.Equal(t, "15", p.value())
		require.True(t, old.err() != nil || old.value() == "15")
		require.Equal(t, "15", b.do(b.node(3), participant, getAt("p", later)).value())
	})
}
