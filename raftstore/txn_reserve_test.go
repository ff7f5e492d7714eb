package raftstore

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

func txnAged(age byte) *locuspb.Txn {
	return &locuspb.Txn{Id: bytes.Repeat([]byte{age}, 16), Age: uint64(age), Run: 1}
}

func getForUpdate(age byte, k string, held ...string) *locuspb.Request {
	req, ask := get(k), &locuspb.Reserve{Txn: txnAged(age), Always: true, WaitMs: 2000}
	for _, h := range held {
		ask.Held = append(ask.Held, key(h))
	}
	req.GetGet().Reserve = ask
	return req
}

// reserve reserves a key that is free, and returns the read.
func (b *bank) reserve(age byte, k string) *locuspb.Read {
	b.t.Helper()
	p := b.at(k, getForUpdate(age, k))
	require.True(b.t, p.resp.GetGet().GetReserved(), "%v", p.resp)
	return &locuspb.Read{Key: key(k), Timestamp: p.resp.GetGet().Timestamp}
}

func (b *bank) hasTurn(p *pending, value string) {
	b.t.Helper()
	require.True(b.t, p.resp.GetGet().GetReserved(), "%v", p.resp)
	require.Equal(b.t, value, p.value())
}

func (b *bank) tell(age byte, action locuspb.ReservationRequest_Action, k string) {
	m := &locuspb.ReservationRequest{Txn: txnAged(age), Action: action, Keys: [][]byte{key(k)}}
	b.must(b.at(k, &locuspb.Request{Op: &locuspb.Request_Reservation{Reservation: m}}).err())
}

func (b *bank) renewFor(ticks int, age byte, k string) {
	for range ticks {
		b.tell(age, locuspb.ReservationRequest_RENEW, k)
		b.tick(1)
	}
}

func (b *bank) commitAs(age byte, writes string, reads ...*locuspb.Read) *pending {
	req := b.transaction(writes, reads...)
	req.GetTransact().Txn, req.TimeoutMs = txnAged(age), 1000
	return b.at(writes[:1], req)
}

func TestT17AReservationIsAdvice(t *testing.T) {
	for name, lose := range map[string]func(*bank){
		"election": func(b *bank) { b.elect(participant, 3) },
		"split":    func(b *bank) { b.split(participant, "o", 21) },
		"drop":     func(b *bank) { b.node(2).DropReservations(); b.settle() },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBank(t)
			first, waiter := b.reserve(1, "p"), b.waits(b.at("p", getForUpdate(2, "p")))
			lose(b)
			require.True(t, waiter.resp.GetGet().GetQueued())
			b.must(b.commitAs(2, "p=12", b.reserve(2, "p")).err())
			want[*api.ConflictError](t, "the first holder", b.commitAs(1, "p=11", first).err())
			require.Zero(t, b.node(2).reservations.Bytes.Load())
		})
	}
}

func TestT17ContendedKeysAreReserved(t *testing.T) {
	var seen []Contention
	b := newBank(t, func(o *Options) { o.OnContention = func(c Contention) { seen = append(seen, c) } })
	reserves := func() bool {
		req := getForUpdate(1, "p")
		req.GetGet().Reserve.Always = false
		return b.ok(participant, req).resp.GetGet().Reserved
	}
	for range 2 {
		require.False(t, reserves())
		want[*api.ConflictError](t, "a stale read", b.commitAs(2, "a=1", &locuspb.Read{Key: key("p")}).err())
	}
	require.True(t, reserves())
	conflict := Contention{Range: participant, Key: key("p"), Conflict: true}
	require.Equal(t, []Contention{conflict, conflict}, seen)
	b.tick(2 * contendedTicks)
	require.False(t, reserves())
	m := b.node(2).Collect()
	require.Equal(t, []uint64{2, 1, 1}, []uint64{m.Conflicts, m.Reservations, m.ReservationsLost})
}

// Writers wait for the holder, do not keep it from its lock, and go before the next holder.
func TestT18WritersWait(t *testing.T) {
	optimistic := call("f", "p", "")
	optimistic.GetCall().Optimistic = true
	for _, req := range []*locuspb.Request{put("p", "20"), call("f", "p", ""), optimistic} {
		b := newBank(t)
		b.eval = func(c *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
			return &locuspb.CallResponse{}, tx.Put(c.Key, []byte("20"), 0)
		}
		read, next := b.reserve(1, "p"), b.at("p", getForUpdate(2, "p"))
		first, second := b.waits(b.at("p", put("p", "19"))), b.waits(b.at("p", req))
		b.want("p", "10")
		b.ok(participant, put("q", "1"))
		b.must(b.commitAs(1, "a=5 p=15", read).err())
		b.must(first.err())
		b.must(second.err())
		b.hasTurn(next, "20")
	}
}

func TestT18AWriteWaitsForASecond(t *testing.T) {
	for _, anchor := range []string{"p", "a"} {
		b := newBank(t)
		read, p := b.reserve(1, "p"), b.at(anchor, b.transaction(anchor+"=1 p=20"))
		b.renewFor(8, 1, "p")
		b.waits(p)
		b.renewFor(4, 1, "p")
		b.must(p.err())
		b.reserve(2, "p")
		want[*api.ConflictError](t, "the holder", b.commitAs(1, "p=11", read).err())
	}
}

func TestT19TheNextHolderReadsTheWrite(t *testing.T) {
	for writes, value := range map[string]string{"p=15": "15", "p=15 a=5": "15", "a=5 p=15": "15", "a=5": "10"} {
		b := newBank(t)
		read := b.reserve(1, "p")
		last, next := b.at("p", getForUpdate(3, "p")), b.at("p", getForUpdate(2, "p"))
		b.must(b.commitAs(1, writes, read).err())
		b.hasTurn(next, value)
		b.waits(last)
	}
}

// If a step is already scheduled when a write is applied, the write stays in the overlay until another step.
func TestT19AnAppliedWriteDelaysNobody(t *testing.T) {
	b := newBank(t)
	n := b.node(2)
	p := n.send(participant, put("p", "15"))
	n.exec.run()
	n.exec.hold(true, QueueEval)
	for _, r := range n.allReplicas() {
		r.seq.schedule()
	}
	b.settle()
	b.must(p.err())
	n.exec.hold(false, QueueEval)
	b.settle()
	b.hasTurn(b.at("p", getForUpdate(1, "p")), "15")
}

func TestT20LockHoldersDoNotWait(t *testing.T) {
	for _, writes := range []string{"a=5 p=15", "p=15 a=5"} {
		b := newBank(t)
		b.reserve(2, "p")
		younger := b.waits(b.commitAs(3, writes))
		b.want("a", "10") // it is not locked
		b.must(b.commitAs(1, writes).err())
		b.tick(1)
		b.must(younger.err())
	}
}

func TestT20OppositeOrders(t *testing.T) {
	b := newBank(t)
	b.reserve(2, "a")
	b.reserve(3, "p")
	b.tell(2, locuspb.ReservationRequest_YIELD, "a")
	b.tell(3, locuspb.ReservationRequest_YIELD, "p")
	b.waits(b.at("p", getForUpdate(1, "p"))) // it holds nothing, so it is in no cycle
	b.waits(b.at("a", getForUpdate(3, "a", "p")))
	b.hasTurn(b.at("p", getForUpdate(2, "p", "a")), "10")
}

func TestT20AWaitingCommitYields(t *testing.T) {
	for _, other := range []string{"b", "p"} {
		b := newBank(t)
		b.reserve(1, other)
		read, older := b.reserve(2, "a"), b.waits(b.at("a", getForUpdate(1, "a", other)))
		b.waits(b.commitAs(2, "a=1 "+other+"=1", read))
		b.tick(1)
		b.hasTurn(older, "10")
	}
}

func TestT21ReservationsEnd(t *testing.T) {
	b, gone := newBank(t), make(chan struct{})
	req := getForUpdate(1, "p")
	req.RangeId, req.BoundsEpoch = uint64(participant), b.info(participant, 2).Descriptor.Epoch.Bounds
	b.node(2).DoWith(req, RequestOptions{Gone: gone}, func(*locuspb.Response) {})
	for i, end := range []func(){
		func() { close(gone); b.tick(2) },
		func() { b.tell(2, locuspb.ReservationRequest_RELEASE, "p") },
		func() { b.tick(11) },
	} {
		next := b.waits(b.at("p", getForUpdate(byte(i+2), "p")))
		end()
		b.hasTurn(next, "10")
	}
	impatient := b.at("p", getForUpdate(5, "p"))
	b.renewFor(45, 4, "p")
	require.True(t, impatient.resp.GetGet().GetQueued())
	next := b.waits(b.at("p", getForUpdate(5, "p")))
	b.renewFor(6, 4, "p")
	b.hasTurn(next, "10")
}

func TestT21WaitersAreBounded(t *testing.T) {
	b := newBank(t, func(o *Options) { o.WaitingBytes = 8 * 2000 })
	b.reserve(1, "p")
	b.waits(b.at("p", getForUpdate(2, "p")))
	p := b.ok(participant, getForUpdate(3, "p"))
	require.False(t, p.resp.GetGet().Reserved)
	require.Equal(t, "10", p.value())
}

func TestT22ACommitThatIsHeldUpConflicts(t *testing.T) {
	for _, writes := range []string{"p=15", "a=5 p=15", "p=15 a=5"} {
		b := newBank(t)
		b.reserve(1, "p")
		p := b.waits(b.commitAs(2, writes))
		b.tick(7)
		require.Equal(t, key("p"), want[*api.ConflictError](t, writes, p.err()).Key)
		b.want("a", "10")
	}
}

// The participant has to report the key before the coordinator takes it for unresponsive.
func TestT22ACommitBehindAStuckLockNamesTheKey(t *testing.T) {
	b := newBank(t)
	b.keep("Settle")
	b.lock(1, "q")
	run := b.waits(b.commitAs(2, "a=5 p=15 q=1"))
	b.tick(7)
	require.NotNil(t, run.resp, "the commit outwaits its client")
	require.Equal(t, key("q"), want[*api.ConflictError](t, "a run", run.err()).Key)

	plain := b.waits(b.at("a", b.transaction("a=5 p=15 q=1")))
	b.tick(28)
	require.ErrorContains(t, plain.err(), api.Quote(key("q")))
	b.want("a", "10")
	b.want("p", "10")
}

func TestReservationsNeedATransaction(t *testing.T) {
	b, req := newBank(t), getForUpdate(1, "p")
	req.GetGet().Reserve.Txn.Id = []byte{1}
	want[*api.InvalidArgumentError](t, "a get", b.at("p", req).err())
	want[*api.InvalidArgumentError](t, "a renewal", b.at("p", &locuspb.Request{Op: &locuspb.Request_Reservation{}}).err())
}

func TestErrorsOfLocksNameTheKey(t *testing.T) {
	b := newBank(t)
	b.lock(1, "p q")
	all := []*pending{b.at("q", get("q")), b.at("q", put("q", "1")), b.at("q", b.transaction("q=1 a=1"))}
	b.tick(27)
	for _, p := range all {
		require.ErrorContains(t, p.err(), api.Quote(key("q")))
	}
}

// Locks overtake a backlog of puts. Without its own accounting the backlog overflows the lock wait queue, and its waits
// for separate locks add up to a timeout.
func TestT5ABacklogOutlastsLocks(t *testing.T) {
	b := newBank(t, func(o *Options) { o.MaxQueuedCommands = 64 })
	b.keep("Settle")
	var puts []*pending
	for i := range 30 {
		puts = append(puts, b.node(2).send(participant, put("p", strconv.Itoa(i))))
	}
	for age := range byte(2) {
		req := b.lockOf(2-age, "p")
		lock := b.at("p", req)
		require.NotZero(t, lock.resp.GetLock().GetGranted())
		b.tick(15)
		b.waits(puts[len(puts)-1])
		b.node(2).send(participant, &locuspb.Request{Op: &locuspb.Request_Unlock{Unlock: &locuspb.Unlock{Key: key("p"), Id: req.GetLock().Id}}})
		b.run()
	}
	b.settle()
	for _, p := range puts {
		b.must(p.err())
	}
}

// After a release there is no write for the next holder to wait for, but it still lets the waiting put go first.
func TestT18AWriterGoesBeforeTheNextHolder(t *testing.T) {
	b := newBank(t)
	b.reserve(1, "p")
	next, p := b.at("p", getForUpdate(2, "p")), b.waits(b.at("p", put("p", "20")))
	b.tell(1, locuspb.ReservationRequest_RELEASE, "p")
	b.must(p.err())
	b.hasTurn(next, "20")
}
