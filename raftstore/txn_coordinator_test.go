package raftstore

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

// participant is the range from m on. Store 2 leads it, and store 1 testRange, which is the anchor of the tests' transactions.
const participant ids.RangeID = 20

// bank is a cluster in which a and p are 10. It keeps the requests between ranges that a test selects.
type bank struct {
	*testCluster
	kept     []keptRequest
	keeps    func(*locuspb.Request) bool
	sessions *testSession
	number   uint64
}

type keptRequest struct {
	req  *locuspb.Request
	done func(*locuspb.Response)
}

func newBank(t *testing.T, tune ...func(*Options)) *bank {
	c := newTestCluster(t, 3, func(o *Options) {
		o.Gate = &version.Gate{}
		o.Gate.Raise(version.Transactions)
		for _, f := range tune {
			f(o)
		}
	})
	c.sendCalls()
	c.ok(testRange, put("a", "10"))
	c.ok(testRange, put("p", "10"))
	c.split(testRange, "m", participant)
	c.elect(participant, 2)
	b := &bank{testCluster: c, sessions: newTestSession('t', hlc.FromTime(testEpoch))}
	c.watchCarry = func(req *locuspb.Request, done func(*locuspb.Response)) bool {
		keep := b.keeps != nil && b.keeps(req)
		if keep {
			b.kept = append(b.kept, keptRequest{req, done})
		}
		return keep
	}
	return b
}

// keep keeps the requests of some kinds from now on.
func (b *bank) keep(kinds ...string) {
	b.keeps = func(req *locuspb.Request) bool {
		return strings.Contains(" "+strings.Join(kinds, " ")+" ", " "+strings.TrimPrefix(fmt.Sprintf("%T", req.Op), "*locuspb.Request_")+" ")
	}
}

// sendKept sends the requests that were kept, keeps no more, and settles.
func (b *bank) sendKept() {
	kept := b.kept
	b.kept, b.keeps = nil, nil
	for _, k := range kept {
		b.carryNow(k.req, k.done)
	}
	b.settle()
}

// grantKept sends the request for a lock that was kept, and returns a function that hands the answer to the coordinator.
func (b *bank) grantKept() (granted hlc.Timestamp, answer func()) {
	b.t.Helper()
	k := b.kept[0]
	b.kept = b.kept[1:]
	var resp *locuspb.Response
	b.carryNow(k.req, func(r *locuspb.Response) { resp = r })
	b.settle()
	require.NotZero(b.t, resp.GetLock().GetGranted())
	return hlc.Timestamp(resp.GetLock().Granted), func() { k.done(resp) }
}

// rangeOf returns the range of a key.
func (b *bank) rangeOf(k string) ids.RangeID {
	for _, n := range b.nodes {
		if n.Store != nil {
			i, _ := n.Lookup(key(k))
			return i.Descriptor.ID
		}
	}
	return 0
}

// at sends a request to the leaseholder of a key's range, and settles.
func (b *bank) at(k string, req *locuspb.Request) *pending {
	p := b.leaseholder(b.rangeOf(k)).send(b.rangeOf(k), req)
	b.settle()
	return p
}

func (b *bank) want(k, value string) {
	b.t.Helper()
	b.wantIn(b.rangeOf(k), k, value)
}

// read returns what a transaction notes of a get.
func (b *bank) read(k string) *locuspb.Read {
	return &locuspb.Read{Key: key(k), Timestamp: b.ok(b.rangeOf(k), get(k)).resp.GetGet().Timestamp}
}

// mutationsOf parses key=value, and -key for a delete.
func mutationsOf(writes string) (out []*locuspb.Mutation) {
	for _, w := range strings.Fields(writes) {
		k, v, isPut := strings.Cut(strings.TrimPrefix(w, "-"), "=")
		out = append(out, &locuspb.Mutation{Key: key(k), Value: []byte(v), Delete: !isPut})
	}
	return out
}

// transaction returns a request with a number of its own.
func (b *bank) transaction(writes string, reads ...*locuspb.Read) *locuspb.Request {
	b.number++
	t := &locuspb.TransactRequest{Mutations: mutationsOf(writes), Reads: reads}
	return b.sessions.with(b.number, &locuspb.Request{Op: &locuspb.Request_Transact{Transact: t}})
}

// commitHalf commits writes and keeps them from the participant, which stays locked. The anchor's clock is 10 ms ahead of the lock.
func (b *bank) commitHalf(writes string) (commit hlc.Timestamp) {
	b.t.Helper()
	b.keep("Lock", "Unlock", "Settle")
	p := b.at("a", b.transaction(writes))
	_, answer := b.grantKept()
	b.node(1).wall = b.node(1).wall.Add(10 * time.Millisecond)
	answer()
	b.settle()
	b.must(p.err())
	return p.ts()
}

// lockOf returns the request for a lock of a transaction with an age: exclusive for keys, shared for ?key.
func (b *bank) lockOf(age byte, wanted string) *locuspb.Request {
	now := b.node(2).clock.Now()
	q := &locuspb.LockRequest{Id: bytes.Repeat([]byte{age}, locks.IDLen), Anchor: key("a"), Clock: uint64(now)}
	q.Age = []byte{0, 0, age}
	if age >= young { // the age of a put is a timestamp
		q.Age[0] = 0xff
	}
	for _, k := range strings.Fields(wanted) {
		if k, shared := strings.CutPrefix(k, "?"); shared {
			q.Reads = append(q.Reads, b.read(k))
		} else {
			q.Writes = append(q.Writes, key(k))
		}
	}
	q.Key = key(strings.TrimPrefix(strings.Fields(wanted)[0], "?"))
	return &locuspb.Request{Op: &locuspb.Request_Lock{Lock: q}}
}

// young is the first age of lockOf that is younger than any other command.
const young = 100

// lock takes a lock that stays until the test ends it.
func (b *bank) lock(age byte, wanted string) *locuspb.Unlock {
	b.t.Helper()
	b.keep("Settle")
	req := b.lockOf(age, wanted)
	granted := b.ok(participant, req).resp.GetLock().Granted
	require.NotZero(b.t, granted)
	return &locuspb.Unlock{Key: req.GetLock().Key, End: key("zz"), Id: req.GetLock().Id, Granted: granted}
}

// unlock ends a lock. With writes its transaction has committed just above it.
func (b *bank) unlock(m *locuspb.Unlock, writes string) {
	b.node(1).sendUnlock(withWrites(m, writes), func(ok bool) { require.True(b.t, ok) })
	b.settle()
}

func withWrites(m *locuspb.Unlock, writes string) *locuspb.Unlock {
	for _, w := range mutationsOf(writes) {
		m.Commit, m.Writes = m.Granted+1, append(m.Writes, &locuspb.UnlockWrite{Key: w.Key, Value: w.Value, Delete: w.Delete})
	}
	return m
}

func (b *bank) locked() int {
	return b.leaseholder(participant).replica(participant).snapshot().locks.Len()
}

func (b *bank) waits(p *pending) *pending {
	b.t.Helper()
	require.False(b.t, p.answered(), "it does not wait: %v", p.resp)
	return p
}

func (b *bank) refused(p *pending) {
	b.t.Helper()
	b.must(p.err())
	require.Zero(b.t, p.resp.GetLock().Granted, "the lock was granted")
}

func TestTransactionWritesAllAndLeavesNothing(t *testing.T) {
	b := newBank(t)
	b.ok(participant, put("r", "old"))
	p := b.at("a", b.transaction("a=1 p=1 a=5 p=15 -r", b.read("a"), b.read("p"), b.read("s")))
	b.must(p.err())
	b.want("a", "5")
	b.want("p", "15")
	b.want("r", "")
	require.Equal(t, uint64(p.ts()), b.read("p").Timestamp)
	b.awaitQuiet()
}

// Each of two transactions reads the key that the other one writes. If the shared lock of the first did not stop the second,
// both would commit, which no serial order allows.
func TestSharedLockPreventsWriteSkew(t *testing.T) {
	b := newBank(t)
	readP, readA := b.read("p"), b.read("a")
	b.keep("Lock")
	first := b.at("a", b.transaction("a=0", readP))
	_, answer := b.grantKept()
	b.sendKept()
	second := b.at("p", b.transaction("p=0", readA))
	answer()
	b.tick(5)
	require.NotEqual(t, first.err() == nil, second.err() == nil, "exactly one must commit: %v, %v", first.err(), second.err())
}

// A transaction does nothing if a record that it has read was changed, added or deleted, in whichever range.
func TestTransactionConflicts(t *testing.T) {
	for _, other := range []string{"a=1", "-a", "b=1", "n=1", "p=1", "-p", "q=1"} {
		t.Run(other, func(t *testing.T) {
			b := newBank(t)
			first, second := b.read("a"), b.read("p") // a scan from a to r
			first.End, second.End = second.Key, key("r")
			req, m := b.transaction("c=1 z=1", first, second), mutationsOf(other)[0]
			b.must(b.at(string(m.Key[len(key("")):]), write(m)).err())
			require.Equal(t, m.Key, want[*api.ConflictError](t, "the transaction", b.at("c", req).err()).Key)
			b.want("c", "")
			b.want("z", "")
			require.Zero(t, b.locked())
		})
	}
}

// A participant tells a coordinator where its range ends, if that knows no better.
func TestTransactionLearnsTheRanges(t *testing.T) {
	b := newBank(t, func(o *Options) { o.RangeEnd = func([]byte) []byte { return nil } })
	b.split(participant, "r", 21)
	p := b.at("a", b.transaction("a=1 p=2 s=3", &locuspb.Read{Key: key("q"), End: key("t")}))
	b.tick(1)
	b.must(p.err())
	b.want("p", "2")
	b.want("s", "3")
}

// The largest transaction becomes records and entries that the engine takes, whatever the sizes of its keys and values.
func TestLargestTransactions(t *testing.T) {
	for _, size := range []struct{ key, value int }{{8, 0}, {keys.MaxKeyLen, 0}, {keys.MaxKeyLen, keys.MaxValueLen}} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			b := newBank(t)
			req := b.transaction(strings.Repeat("a", size.key) + "=")
			tx := req.GetTransact()
			each := len(key("")) + size.key + size.value + keys.WriteOverhead
			for i := range (keys.MaxWriteBytes - 2*keys.MaxKeyLen) / each {
				tx.Mutations = append(tx.Mutations, &locuspb.Mutation{Key: key(fmt.Sprintf("x%0*d", size.key-1, i)), Value: make([]byte, size.value)})
			}
			b.must(b.at("a", req).err())
			require.True(t, b.ok(participant, get(string(tx.Mutations[len(tx.Mutations)-1].Key[len(key("")):]))).resp.GetGet().Found)
			b.awaitQuiet()
		})
	}
}

// A split divides a lock, and the message of its commit reaches both halves.
func TestSplitDividesALock(t *testing.T) {
	b := newBank(t)
	m := b.lock(1, "p ?q ?s t")
	b.elapse(2 * locks.CommitWithin)
	b.split(participant, "r", 21)
	puts := []*pending{b.waits(b.at("q", put("q", "1"))), b.waits(b.at("s", put("s", "1")))}
	b.unlock(m, "p=15 t=16")
	b.must(puts[0].err())
	b.must(puts[1].err())
	b.want("p", "15")
	b.want("t", "16")
	b.wantRecords(participant, "")
	b.wantRecords(21, "")
}

// Locks are found again after a restart, and come with a snapshot.
func TestLocksSurvive(t *testing.T) {
	b := newBank(t)
	b.removeOn(participant, 3)
	b.tick(2 * 10)
	b.node(3).RemoveReplica(participant, 10)
	b.settle()
	m := b.lock(1, "p")
	b.node(1).takeCheckpoint()
	b.node(1).crash(true)
	b.node(1).start()
	b.tick(3)
	for _, n := range b.nodes[:2] {
		require.NotNil(t, n.replica(participant).snapshot().locks.Exclusive(key("p")), "store %s", n.id)
	}
	b.unlock(m, "p=15")
	b.want("p", "15")
}

// Steps of jobs, messages and tasks wait for locks. That is neither an error nor an attempt.
func TestOwnWorkWaitsForLocks(t *testing.T) {
	t.Run("step", func(t *testing.T) {
		b := newBank(t)
		b.ok(participant, put("n", "10"))
		m := b.lock(1, "o") // it has no record yet
		job := b.addJob(10)
		job.Work = Work{Delete: true}
		require.Equal(t, 1, b.take(participant, job).Keys, "the step ends before the lock")
		next := b.node(2).step(participant, *job)
		b.settle()
		require.Zero(t, next.calls)
		b.unlock(m, "o=1")
		b.tick(1)
		require.Equal(t, 2, next.Keys)
		b.want("o", "")
	})
	t.Run("rows", func(t *testing.T) {
		b := newBank(t)
		m, job := b.lock(1, "p"), b.addJob(10)
		job.Work = Work{Rows: &Rows{Span: job.Span, List: []Row{{key("p"), []byte("row")}}}}
		b.node(2).step(participant, *job)
		b.settle()
		b.unlock(m, "p=15")
		b.tick(1)
		b.want("p", "row")
	})
	t.Run("message and task", func(t *testing.T) {
		b := newBank(t)
		m := b.lock(1, "p")
		b.ok(testRange, callOf("a", "send", "p append m"))
		b.ok(participant, laterOf("p", 0, &locuspb.Task{Function: "append", Argument: []byte("m")}))
		b.tick(2)
		b.unlock(m, "p=15")
		b.want("p", "15mm")
		require.Zero(t, b.countRecords(participant, keyrecord.Task))
	})
}
