package raftstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
)

func getProposed(age byte, k string, mode locuspb.Reserve_Proposed) *locuspb.Request {
	req := getForUpdate(age, k)
	req.GetGet().Reserve.Proposed = mode
	return req
}

// proposedRead returns what a commit says of a get of p that has found a proposed value.
func (b *bank) proposedRead(p *pending, value string) *locuspb.Read {
	b.t.Helper()
	b.hasTurn(p, value)
	require.NotEmpty(b.t, p.resp.GetGet().Digest)
	require.Zero(b.t, p.resp.Timestamp, "the read is valid at no timestamp yet")
	return message.ReadOf(key("p"), p.resp.GetGet().Timestamp, p.resp.GetGet().Digest)
}

// holdLogs keeps the followers of the participant from acknowledging entries, or lets them go on.
func (b *bank) holdLogs(held bool) {
	b.node(1).exec.hold(held, QueueRaft)
	b.node(3).exec.hold(held, QueueRaft)
	b.settle()
}

func TestT30HoldersFollowEachOtherBeforeAnyCommit(t *testing.T) {
	b := newBank(t)
	read := b.reserve(1, "p")
	second, third := b.at("p", getProposed(2, "p", locuspb.Reserve_READ)), b.at("p", getProposed(3, "p", locuspb.Reserve_READ))
	released := b.at("p", getForUpdate(4, "p"))
	b.holdLogs(true)
	commits := []*pending{b.commitAs(1, "p=11", read)}
	b.waits(third)
	commits = append(commits, b.commitAs(2, "p=12", b.proposedRead(second, "11")))
	commits = append(commits, b.commitAs(3, "p=13", b.proposedRead(third, "12")))
	for _, p := range append(commits, released) {
		b.waits(p)
	}
	b.holdLogs(false)
	for _, p := range commits {
		b.must(p.err())
	}
	b.hasTurn(released, "13")
	require.Empty(t, released.resp.GetGet().Digest, "a client that has not asked does not validate a lone read")
}

// The lost write and the next leader's have the same timestamp, because their stores' clocks agree.
func TestT30ALostWriteIsAConflict(t *testing.T) {
	withTTL := write(&locuspb.Mutation{Key: key("p"), Value: []byte("15"), TtlMs: 1 << 20})
	for name, other := range map[string]*locuspb.Request{"value": put("p", "7"), "expiry": withTTL} {
		t.Run(name, func(t *testing.T) {
			b := newBank(t)
			b.cut(2)
			ahead := b.node(2).clock.Now().AddMillis(2000) // more than the election takes
			b.node(2).clock.Advance(ahead)
			b.at("p", put("p", "15"))
			got := b.at("p", getProposed(1, "p", locuspb.Reserve_READ))
			read := b.proposedRead(got, "15")
			b.node(2).crash(true)
			b.elect(participant, 3)
			b.node(3).clock.Advance(ahead)
			require.EqualValues(t, got.resp.GetGet().Timestamp, b.ok(participant, other).ts())

			for _, writes := range []string{"p=16", "a=1 p=16", "a=1"} {
				want[*api.ConflictError](t, writes, b.commitAs(1, writes, read).err())
			}
			read.Digest = nil
			want[*api.ConflictError](t, "a node that does not know digests", b.commitAs(1, "p=16", read).err())
		})
	}
}

// The read stays valid wherever its key goes, and it is the entry's last write that counts.
func TestT30ACommittedWriteIsNoConflict(t *testing.T) {
	for name, change := range map[string]func(*bank){
		"nothing":  func(*bank) {},
		"election": func(b *bank) { b.elect(participant, 3) },
		"split":    func(b *bank) { b.split(participant, "o", 21) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, last := range []string{"15", ""} {
				b := newBank(t)
				b.eval = func(c *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
					if len(c.Argument) == 0 {
						return &locuspb.CallResponse{}, tx.Delete(c.Key)
					}
					return &locuspb.CallResponse{}, tx.Put(c.Key, c.Argument, 0)
				}
				b.node(2).opts.Gate.Raise(version.SafeDefaults)
				b.holdLogs(true)
				calls := []*pending{b.node(2).send(participant, call("f", "p", "14")), b.at("p", call("f", "p", last))}
				read := b.proposedRead(b.at("p", getProposed(1, "p", locuspb.Reserve_READ)), last)
				b.holdLogs(false)
				require.Equal(t, calls[0].ts()+1, calls[1].ts())
				change(b)
				b.must(b.commitAs(1, "a=1 p=16", read).err())
			}
		})
	}
}

func TestT30TheOtherWritesOfThePredecessorAreNotMissed(t *testing.T) {
	b := newBank(t)
	b.holdLogs(true)
	b.at("p", b.transaction("p=15 q=5"))
	ifWritten := func(k string) *pending {
		req := getProposed(1, k, locuspb.Reserve_READ)
		req.GetGet().Reserve.Always, req.GetGet().Reserve.IfWritten = false, true
		return b.at(k, req)
	}
	b.hasTurn(ifWritten("q"), "5")
	untouched := ifWritten("r")
	b.holdLogs(false)
	b.must(untouched.err())
	require.False(t, untouched.resp.GetGet().Reserved)
}

func TestT31AConfirmationKeepsTheTurn(t *testing.T) {
	b := newBank(t)
	b.holdLogs(true)
	b.at("p", put("p", "15"))
	b.proposedRead(b.at("p", getProposed(2, "p", locuspb.Reserve_READ)), "15")
	older := b.at("p", getProposed(1, "p", locuspb.Reserve_READ))
	confirmation := b.waits(b.at("p", getProposed(2, "p", locuspb.Reserve_CONFIRM)))
	writer := b.at("p", put("p", "20"))
	b.holdLogs(false)
	b.hasTurn(confirmation, "15")
	require.Empty(t, confirmation.resp.GetGet().Digest)
	b.waits(older)
	b.waits(writer)
	require.EqualValues(t, 1, b.node(2).Collect().Reservations)

	stranger := b.ok(participant, getProposed(3, "p", locuspb.Reserve_CONFIRM))
	require.False(t, stranger.resp.GetGet().Reserved, "a run that has lost its turn does not queue while it holds other keys")
}
