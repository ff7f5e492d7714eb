package raftstore

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// act runs a command of the store's own on a range's leaseholder.
func (c *testCluster) act(id ids.RangeID, f func(*batch) (*locuspb.Response, error)) {
	c.t.Helper()
	answered := false
	c.leaseholder(id).replica(id).seq.submit(&command{act: f, done: func(r *locuspb.Response) {
		answered = true
		if r.Error != nil {
			c.t.Errorf("act: %v", r.Error)
		}
	}})
	c.settle()
	if !answered {
		c.t.Fatal("a command of the store's own was not answered")
	}
}

// setRecords writes key records with one entry.
func (c *testCluster) setRecords(id ids.RangeID, records ...*keyrecord.Record) {
	c.t.Helper()
	c.act(id, func(b *batch) (*locuspb.Response, error) {
		for _, r := range records {
			b.setRecord(r)
		}
		return &locuspb.Response{}, nil
	})
}

func progressOf(job, from, to, next string, visited uint64) *keyrecord.Record {
	f := keyrecord.Frontier{Next: key(next), Visited: visited}
	return &keyrecord.Record{Kind: keyrecord.Progress, Key: key(from), ID: []byte(job), Revision: 3, Pieces: []keyrecord.Piece{
		{Span: keys.Span{Start: key(from), End: key(to)}, Data: f.Encode()},
	}}
}

func taskOf(k, id string) *keyrecord.Record {
	return &keyrecord.Record{Kind: keyrecord.Task, Key: key(k), ID: []byte(id), Revision: 1, Body: []byte("call")}
}

// shownRecords returns the key records of a range as its leaseholder's evaluation sees them.
func (c *testCluster) shownRecords(id ids.RangeID) string {
	c.t.Helper()
	var out []string
	c.act(id, func(b *batch) (*locuspb.Response, error) {
		for _, kind := range keyrecord.Kinds {
			err := b.reader.records(kind, b.desc.Span, func(r *keyrecord.Record) bool {
				s := fmt.Sprintf("%c %s/%s r%d", r.Kind, r.Key[4:], r.ID, r.Revision)
				for _, p := range r.Pieces {
					f, err := keyrecord.DecodeFrontier(p.Data)
					c.must(err)
					next := "end"
					if f.Next != nil {
						next = string(f.Next[4:])
					}
					s += fmt.Sprintf(" [%s,%s) at %s, %d", p.Span.Start[4:], p.Span.End[4:], next, f.Visited)
				}
				out = append(out, s)
				return true
			})
			if err != nil {
				return nil, err
			}
		}
		return &locuspb.Response{}, nil
	})
	return strings.Join(out, "; ")
}

func (c *testCluster) wantRecords(id ids.RangeID, want string) {
	c.t.Helper()
	if got := c.shownRecords(id); got != want {
		c.t.Errorf("range %s has the records\n%s, want\n%s", id, got, want)
	}
}

// Rule R7: a split's entry cuts the records that cross the split key.
//
// *Breaks:* range [a, z) is done up to q and is split at m. The child finds no progress, and runs the job on [m, q)
// again.
func TestR7ASplitCutsProgress(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("b", "1"))
	c.setRecords(testRange, progressOf("done", "a", "y", "q", 7), progressOf("young", "a", "y", "c", 2), progressOf("left", "b", "c", "b", 1),
		taskOf("d", "1"), taskOf("p", "2"))
	c.equal(testRange)
	c.split(testRange, "m", 20)
	c.wantRecords(testRange, "p a/done r3 [a,m) at end, 7; p a/young r3 [a,m) at c, 2; p b/left r3 [b,c) at b, 1; t d/1 r1")
	c.wantRecords(20, "p m/done r3 [m,y) at q, 0; p m/young r3 [m,y) at m, 0; t p/2 r1")
	c.equal(testRange)
	c.equal(20)
	c.healthy()
}

// A split whose cut records would not fit into an entry is refused, and changes nothing.
func TestASplitWithTooManyCutRecordsIsRefused(t *testing.T) {
	c := newTestCluster(t, 3)
	for i := range 40 {
		r := progressOf(fmt.Sprintf("job%02d", i), "a", "y", "q", 7)
		r.Body = make([]byte, 32<<10)
		c.setRecords(testRange, r)
	}
	before := c.shownRecords(testRange)
	err := c.beginSplit(testRange, "m", 20)
	c.settle()
	if *err == nil || !strings.Contains((*err).Error(), "cross the split key") {
		t.Fatalf("the split ended with %v", *err)
	}
	c.wantRecords(testRange, before)
	c.ok(testRange, put("x", "1"))
	c.equal(testRange)
}

// A snapshot takes the key records of its span along, and those that the receiver had before are gone.
//
// *Breaks:* a replica that came by a snapshot leads later, and a job begins anew.
func TestSnapshotsHaveKeyRecords(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	c.setRecords(testRange, taskOf("d", "old"))
	c.removeOn(testRange, 3)
	for range 50 {
		c.tick(1)
		if c.node(3).replica(testRange) == nil {
			break
		}
	}
	left := func() (n int) {
		for _, s := range storefmt.RecordSpans(keys.Span{}) {
			found, _, err := keysIn(c.node(3).eng, s, c.node(3).eng.MaxSeq(), 10)
			c.must(err)
			n += len(found)
		}
		return n
	}
	if n := left(); n != 0 {
		t.Fatalf("%d key records of a removed replica stay behind", n)
	}
	c.act(testRange, func(b *batch) (*locuspb.Response, error) {
		b.dropRecord(taskOf("d", "old"))
		b.setRecord(taskOf("d", "new"))
		return &locuspb.Response{}, nil
	})
	c.addVoter(testRange, 3)
	c.tick(5)
	c.equal(testRange)
	if n := left(); n != 1 {
		t.Fatalf("the snapshot brought %d key records, not 1", n)
	}
	c.elect(testRange, 3)
	c.wantRecords(testRange, "t d/new r1")
}

// The evaluation sees key records that are proposed and not yet applied, and no more once they were given up.
func TestKeyRecordsInTheOverlay(t *testing.T) {
	c := newTestCluster(t, 3)
	n := c.leaseholder(testRange)
	c.setRecords(testRange, taskOf("a", "1"), taskOf("b", "1"), taskOf("c", "1"))
	n.exec.hold(true, QueueApply)
	var seen []string
	list := func(b *batch) (*locuspb.Response, error) {
		err := b.reader.records(keyrecord.Task, b.desc.Span, func(r *keyrecord.Record) bool {
			seen = append(seen, string(r.Key[4:])+string(r.ID))
			return true
		})
		if r, _ := b.reader.record(keyrecord.Task, key("b"), []byte("1")); r != nil {
			t.Error("a deleted record is still found")
		}
		return &locuspb.Response{}, err
	}
	q := n.replica(testRange).seq
	q.submit(&command{act: func(b *batch) (*locuspb.Response, error) {
		b.dropRecord(taskOf("b", "1"))
		b.setRecord(taskOf("a", "2"))
		b.setRecord(taskOf("d", "1"))
		return &locuspb.Response{}, nil
	}, done: func(*locuspb.Response) {}})
	c.settle()
	q.submit(&command{act: list, done: func(*locuspb.Response) {}})
	c.settle()
	if want := []string{"a1", "a2", "c1", "d1"}; !slices.Equal(seen, want) {
		t.Errorf("the evaluation saw %q, want %q", seen, want)
	}
	n.exec.hold(false, QueueApply)
	c.settle()
	c.wantRecords(testRange, "t a/1 r1; t a/2 r1; t c/1 r1; t d/1 r1")
	c.equal(testRange)
}

// A dropped keyspace loses its key records with its data, but for the messages that it still has to deliver.
func TestADroppedKeyspaceKeepsItsMessages(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	message := taskOf("d", "2")
	message.Kind, message.Body = keyrecord.Outbox, storefmt.MustMarshal(&locuspb.Message{Key: key("e")})
	c.setRecords(testRange, taskOf("d", "1"), taskOf("e", "1"), message)
	erase := &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{
		DeleteSpan: true, Limit: 2, Span: &locuspb.Span{Start: key(""), End: key("zz")},
	}}}
	steps := 0
	for more := true; more; steps++ {
		more = c.ok(testRange, erase).resp.GetWrite().More
	}
	if steps != 2 {
		t.Errorf("%d steps deleted 1 record and 2 key records, two at a time", steps)
	}
	c.wantRecords(testRange, "o d/2 r1")
	c.equal(testRange)
}

// Rule R6: entries and snapshots that have no key records are the same as before, so that older nodes can read them.
func TestR6OldFormatsWhereverTheySuffice(t *testing.T) {
	for _, e := range []*entry.Batch{
		{Kind: entry.KindBatch, Data: []entry.DataWrite{{Key: key("a"), Value: []byte("1"), Expires: 7}}, Local: []entry.LocalWrite{{Suffix: []byte{storefmt.SuffixSession, 1}}}},
		{Kind: entry.KindSplit, Payload: []byte("descriptors")},
	} {
		if got := entry.Append(nil, e)[0]; got != 1 {
			t.Errorf("an entry of kind %d has format %d", e.Kind, got)
		}
	}
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	format := func() uint32 {
		n := c.leaseholder(testRange)
		r := n.replica(testRange)
		s := r.snapshot()
		reader := newSnapshotReader(n.Store, &pinnedSnapshot{desc: s.desc, applied: s.applied, seq: n.holds.Acquire(s.visible)})
		defer func() { c.must(reader.Close()) }()
		chunk, err := reader.Next()
		c.must(err)
		head, _, _, err := decodeSnapshotHead(chunk)
		c.must(err)
		return head.Format
	}
	if f := format(); f != 1 {
		t.Errorf("a snapshot without key records has format %d", f)
	}
	for _, n := range c.nodes {
		if n.raised != nil {
			t.Errorf("store %s keeps older programs out without a reason", n.id)
		}
	}
	c.setRecords(testRange, taskOf("d", "1"), taskOf("d", "2"))
	c.setRecords(testRange, taskOf("d", "3"))
	if f := format(); f != 2 {
		t.Errorf("a snapshot with key records has format %d", f)
	}
	for _, n := range c.nodes {
		if !slices.Equal(n.raised, []version.Number{version.Records}) {
			t.Errorf("store %s has applied key records, and raised its format %v", n.id, n.raised)
		}
	}
}

// A store that gets its first key records by a snapshot keeps older programs out, too.
func TestSnapshotsRaiseTheFormat(t *testing.T) {
	c := newTestCluster(t, 3)
	c.removeOn(testRange, 3)
	c.setRecords(testRange, taskOf("d", "1"))
	if n := c.node(3); n.raised != nil {
		t.Fatal("a store without the range has raised its format")
	}
	c.addVoter(testRange, 3)
	if n := c.node(3); !slices.Equal(n.raised, []version.Number{version.Records}) {
		t.Errorf("the store has raised its format %v", n.raised)
	}
}
