package raftstore

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/cohort"
)

// busyStore is a cluster whose store 1 leads many ranges, and in which time passes by the millisecond. The messages of
// each range take a time of their own. The Executor is no Timer, but alarms are checked every millisecond.
type busyStore struct {
	*testCluster
	n *testNode
	// gap is what the log writer of store 1 is made to report.
	gap     time.Duration
	writers []*writer
	begun   int // writers
	transit []timedMessage
}

// writer is a client that puts keys into its own range, one at a time.
type writer struct {
	id     ids.RangeID
	prefix string
	// link is the time that the range's messages take in each direction.
	link time.Duration
	// eager: it sends a put every 10 ms, without waiting for answers.
	eager bool

	put  *pending
	sent time.Duration
	took []time.Duration
}

type timedMessage struct {
	testMessage
	due time.Duration
}

func newBusyStore(t *testing.T, ranges int, link time.Duration) *busyStore {
	b := &busyStore{testCluster: newTestCluster(t, 3), gap: maxGap}
	b.n = b.node(1)
	for i := ranges; i > 0; i-- {
		w := &writer{id: ids.RangeID(100 + i), prefix: fmt.Sprintf("r%02d", i), link: link}
		b.split(testRange, w.prefix, w.id)
		if b.leaseholder(w.id) != b.n {
			b.elect(w.id, 1)
		}
		b.writers = append(b.writers, w)
	}
	return b
}

// runFor lets the writers work, and returns how often a range was held back. The writers begin one after another.
func (b *busyStore) runFor(d time.Duration) (waits uint64) {
	before := b.n.Collect().CohortWaits
	for _, w := range b.writers {
		w.took = nil
	}
	for range d / time.Millisecond {
		b.begun = min(b.begun+1, len(b.writers))
		b.n.logWriter.gap.average.Store(int64(b.gap))
		for _, w := range b.writers[:b.begun] {
			w.step(b.n)
			b.run()
		}
		b.advance()
	}
	b.healthy()
	return b.n.Collect().CohortWaits - before
}

func (w *writer) step(n *testNode) {
	if w.put != nil && w.put.answered() {
		n.c.must(w.put.err())
		w.took = append(w.took, n.mono-w.sent)
		w.put = nil
	}
	due := w.put == nil || w.eager && n.mono-w.sent >= 10*time.Millisecond
	if due {
		w.sent = n.mono
		w.put = n.send(w.id, put(fmt.Sprint(w.prefix, n.mono), "1"))
	}
}

// advance lets a millisecond pass.
func (b *busyStore) advance() {
	for _, m := range b.messages {
		due := b.n.mono
		for _, w := range b.writers {
			if uint64(w.id) == m.env.RangeId {
				due += w.link
			}
		}
		b.transit = append(b.transit, timedMessage{m, due})
	}
	b.messages = nil
	b.elapse(time.Millisecond)
	b.transit = slices.DeleteFunc(b.transit, func(m timedMessage) bool {
		if m.due <= b.n.mono {
			b.deliver(m.testMessage)
		}
		return m.due <= b.n.mono
	})
	b.n.tickAlarms()
	b.run()
}

// slowPuts returns, for the writer that has the most, the times of the puts that took longer than limit.
func slowPuts(t *testing.T, writers []*writer, limit time.Duration) (most []time.Duration) {
	for _, w := range writers {
		require.NotEmpty(t, w.took, "range %s writes nothing", w.id)
		slow := slices.DeleteFunc(slices.Clone(w.took), func(d time.Duration) bool { return d <= limit })
		if len(slow) > len(most) {
			most = slow
		}
	}
	return most
}

// nearLink is the link of near ranges. A put waits for at most one other round trip besides its own.
const (
	nearLink = 3 * time.Millisecond
	nearPut  = 4 * nearLink
)

// Rule A13: ranges that began at different times end up proposing together, and share frames of the log.
func TestA13RangesProposeTogether(t *testing.T) {
	b := newBusyStore(t, 12, nearLink)
	moments := func() int {
		sent := map[time.Duration]bool{}
		for _, w := range b.writers {
			sent[w.sent] = true
		}
		return len(sent)
	}
	require.Zero(t, b.runFor(cohort.MaxWait), "the store is not saturated yet")
	before := moments()
	require.NotZero(t, b.runFor(200*time.Millisecond))
	require.LessOrEqual(t, moments(), before/2)
	require.Empty(t, slowPuts(t, b.writers, nearPut))
}

// Rule A13: ranges that lose their quorum delay the others once, within the bound, although they keep proposing.
func TestA13RangesWithoutAQuorum(t *testing.T) {
	b := newBusyStore(t, 12, nearLink)
	require.NotZero(t, b.runFor(200*time.Millisecond))
	stuck, healthy := b.writers[:6], b.writers[6:]
	for _, w := range stuck {
		w.link, w.eager = time.Hour, true
	}
	b.runFor(cohort.MaxWait + 2*nearPut)
	require.Empty(t, slowPuts(t, healthy, cohort.MaxWait+nearPut))
	require.Len(t, slowPuts(t, healthy, nearPut), 1, "the others are expected to notice")

	b.runFor(cohort.MaxWait) // the entries that were proposed before the limit had passed
	b.runFor(500 * time.Millisecond)
	require.Empty(t, slowPuts(t, healthy, nearPut))
}

// Rule A13: near ranges do not write at the pace of distant ones, and these never wait.
func TestA13DistantRanges(t *testing.T) {
	for _, link := range []time.Duration{10 * time.Millisecond, 20 * time.Millisecond, 150 * time.Millisecond} {
		t.Run(link.String(), func(t *testing.T) {
			b := newBusyStore(t, 12, nearLink)
			distant, near := b.writers[:6], b.writers[6:]
			for _, w := range distant {
				w.link = link
			}
			require.NotZero(t, b.runFor(700*time.Millisecond))
			require.Empty(t, slowPuts(t, near, nearPut))
			require.Empty(t, slowPuts(t, distant, 2*link))
		})
	}
}

// Rule A13: ranges that were near and have become slow leave the cohorts after one entry.
func TestA13RangesThatBecomeSlow(t *testing.T) {
	b := newBusyStore(t, 12, nearLink)
	b.runFor(200 * time.Millisecond)
	for _, w := range b.writers[:6] {
		w.link = 150 * time.Millisecond
	}
	b.runFor(400 * time.Millisecond)
	b.runFor(700 * time.Millisecond)
	require.Empty(t, slowPuts(t, b.writers[6:], nearPut))
}

// Rule A13: nothing is held back on a store that keeps up, nor with 20 ms links.
func TestA13LatencyIsOneRoundTrip(t *testing.T) {
	for name, c := range map[string]struct{ link, gap time.Duration }{
		"keeps up":             {nearLink, time.Millisecond},
		"20 ms links":          {20 * time.Millisecond, 0},
		"20 ms links and busy": {20 * time.Millisecond, maxGap},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBusyStore(t, 12, c.link)
			b.gap = c.gap
			require.Zero(t, b.runFor(500*time.Millisecond))
			require.Empty(t, slowPuts(t, b.writers, 2*c.link))
		})
	}
}

// Rule A13: a lone client that writes to many ranges at once fills the log's frames, but is not held back.
func TestA13ALoneClient(t *testing.T) {
	b := newBusyStore(t, 12, nearLink)
	for range 40 {
		for _, w := range b.writers {
			w.step(b.n)
			b.n.logWriter.gap.average.Store(int64(maxGap))
			b.run()
		}
		for range 2 * nearLink / time.Millisecond {
			b.advance()
		}
	}
	require.Empty(t, slowPuts(t, b.writers, 2*nearLink))
	require.Zero(t, b.n.Collect().CohortWaits)
}

// Rule A13: some commands never wait for a cohort, and take the others of their range along.
func TestA13UrgentCommands(t *testing.T) {
	for name, send := range map[string]func(*busyStore, *writer){
		"split": func(b *busyStore, w *writer) { b.beginSplit(w.id, w.prefix+"x", 200) },
		"closing": func(b *busyStore, w *writer) {
			b.n.replica(w.id).whenClosed(b.n.clock.Now(), func(error) {})
		},
		"abort": func(b *busyStore, w *writer) {
			m := &locuspb.Unlock{Key: key(w.prefix), Id: []byte("id")}
			b.n.send(w.id, &locuspb.Request{Op: &locuspb.Request_Unlock{Unlock: m}})
		},
		"large": func(b *busyStore, w *writer) { b.n.send(w.id, put(w.prefix, string(make([]byte, maxHeldBytes)))) },
		"many": func(b *busyStore, w *writer) {
			for i := range pacedCommands - 1 {
				b.n.send(w.id, put(fmt.Sprint(w.prefix, i), "1"))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBusyStore(t, 12, nearLink)
			b.runFor(200 * time.Millisecond)
			for _, w := range b.writers {
				w.link = time.Hour
			}
			b.runFor(2 * nearPut)
			i := slices.IndexFunc(b.writers, func(w *writer) bool { return len(b.n.replica(w.id).seq.mu.inflight) == 0 })
			require.GreaterOrEqual(t, i, 0, "no range is held back")
			send(b, b.writers[i])
			b.run()
			require.NotEmpty(t, b.n.replica(b.writers[i].id).seq.mu.inflight)
		})
	}
}

// Rule A13: an entry that was not held back, such as that of a job's step, does not use up its range's admission.
func TestA13AJobDoesNotTakeTheAdmission(t *testing.T) {
	b := newBusyStore(t, 12, nearLink)
	b.writers[0].link -= time.Millisecond // its entries are applied while the rest of their cohort is in flight
	q := b.n.replica(b.writers[0].id).seq
	wake := q.member.Wake
	q.member.Wake = func() {
		q.queueStep(&command{share: 1, done: func(*locuspb.Response) {}, act: func(b *batch) (*locuspb.Response, error) {
			b.closing = true
			return &locuspb.Response{}, nil
		}})
		wake()
	}
	require.NotZero(t, b.runFor(300*time.Millisecond))
	b.runFor(300 * time.Millisecond)
	require.Empty(t, slowPuts(t, b.writers, cohort.MaxWait))
}
