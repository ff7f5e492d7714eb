package raftstore

import (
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
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

func keyRecordsOf(span keys.Span, from, to hlc.Timestamp) *locuspb.ChangesRequest {
	return &locuspb.ChangesRequest{Kind: locuspb.ChangesRequest_RECORDS, Span: api.SpanToProto(span), From: uint64(from), UpTo: uint64(to)}
}

// keyRecords reads all pages of a range's key records, each with one version, and lists them as kind, key and revision.
func (c *testCluster) keyRecords(id ids.RangeID, from, to hlc.Timestamp) (list string, at []hlc.Timestamp) {
	c.t.Helper()
	n := c.leaseholder(id)
	op := keyRecordsOf(c.info(id, n.id).Descriptor.Span.Intersect(keys.KeyspaceSpan(1)), from, to)
	op.MaxBytes = 1
	var out []string
	for more := true; more; more = op.Cursor != nil {
		p := n.readChanges(id, op)
		c.must(p.err())
		require.LessOrEqual(c.t, len(p.page().Changes), 1)
		for _, x := range p.page().Changes {
			value := x.Value
			if x.Deleted {
				value = new(keyrecord.Record).EncodeValue()
			}
			rec, err := keyrecord.Decode(x.Key, value)
			c.must(err)
			out, at = append(out, fmt.Sprintf("%c:%s%d", rec.Kind, rec.Key[4:], rec.Revision)), append(at, hlc.Timestamp(x.Timestamp))
		}
		op.Cursor = p.page().Next
		require.Less(c.t, len(out), 100, "the cursor does not advance")
	}
	return strings.Join(out, " "), at
}

// Rule W9: each version has the timestamp of its entry, also after a recovery and a split. Revision 0 stands for a delete.
func TestW9VersionsOfKeyRecords(t *testing.T) {
	c := newTestCluster(t, 1)
	c.countCalls(nil)
	n := c.node(1)
	from := c.ok(testRange, put("~", "")).ts()
	created := c.ok(testRange, laterOf("x", time.Second, &locuspb.Task{Function: "add", KeepResult: true})).ts()
	n.takeCheckpoint()
	waiting := c.ok(testRange, laterOf("b", time.Hour, &locuspb.Task{Function: "add"}))
	c.elapse(2 * time.Second)
	c.tick(1)
	ran := hlc.Timestamp(c.ok(testRange, get("x")).resp.GetGet().Timestamp)
	canceled := c.ok(testRange, taskCommand(locuspb.TaskRequest_CANCEL, "b", waiting.resp.GetTask().Tasks[0].Id)).ts()
	n.crash(true)
	n.start()
	c.awaitLeaseholder(testRange)
	require.NotZero(t, n.Collect().UndoneSequences)
	c.setRecords(testRange, progressOf("job", "a", "y", "q", 7))
	c.split(testRange, "m", 20)
	now := n.clock.Now()

	list, at := c.keyRecords(testRange, from, now)
	require.Regexp(t, `^p:a\d+ p:a\d+ t:b0 t:b1$`, list)
	require.Equal(t, []hlc.Timestamp{canceled, waiting.ts()}, at[2:])
	split := at[0]
	list, at = c.keyRecords(20, from, now)
	require.Regexp(t, `^p:m\d+ t:x2 t:x1$`, list)
	require.Equal(t, []hlc.Timestamp{split, ran, created}, at)

	for want, between := range map[string][2]hlc.Timestamp{"t:x1": {0, ran - 1}, "t:x2": {created, ran}, "": {ran, split - 1}} {
		list, _ = c.keyRecords(20, between[0], between[1])
		require.Equal(t, want, list)
	}
	list, _ = c.keyRecords(testRange, 0, canceled)
	require.Empty(t, list)
	c.healthy()
}

func TestW9TheEndsOfLocksAreLeftOut(t *testing.T) {
	b := newBank(t)
	from := b.ok(testRange, put("b", "")).ts()
	b.ok(testRange, laterOf("b", time.Hour, &locuspb.Task{Function: "add"}))
	b.must(b.at("a", b.transaction("a=5 p=15")).err())
	require.Equal(t, 1, b.countRecords(testRange, keyrecord.Outbox))
	for _, from := range []hlc.Timestamp{0, from} {
		list, _ := b.keyRecords(testRange, from, b.node(1).clock.Now())
		require.Equal(t, "t:b1", list)
	}
}

func TestW9AHoldKeepsKeyRecords(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.Retention = time.Minute })
	n := c.node(1)
	from := c.ok(testRange, put("x", "1")).ts()
	n.Retain([]Hold{{Timestamp: from, Deadline: hlc.Max}})
	id := c.later("a", time.Hour, &locuspb.Task{Function: "add"})
	to := c.ok(testRange, taskCommand(locuspb.TaskRequest_CANCEL, "a", id)).ts()
	c.age(n)
	list, _ := c.keyRecords(testRange, from, to)
	require.Equal(t, "t:a0 t:a1", list)
	n.Retain(nil)
	c.age(n)
	want[*api.TimestampUnavailableError](t, "without the hold", n.readChanges(testRange, keyRecordsOf(keys.KeySpan(key("a")), from, to)).err())
}

// Without the rule, a merge hides versions from a backup that has not read them.
func TestM6KeyRecordsDelayAMerge(t *testing.T) {
	c := newMergeCluster(t)
	n := c.node(1)
	created := c.ok(mergedRange, laterOf("x", time.Hour, &locuspb.Task{Function: "add"})).ts()
	require.ErrorContains(t, c.merge(mergedRange), "was written")
	c.follower(mergedRange, "job")
	c.rest()
	n.Retain([]Hold{{Timestamp: created, Deadline: hlc.Max}})
	require.ErrorContains(t, c.merge(mergedRange), "hold")
	read := n.clock.Now()
	n.Retain([]Hold{{Timestamp: read, Deadline: hlc.Max}})
	c.must(c.merge(mergedRange))

	list, _ := c.keyRecords(testRange, 0, read)
	require.Equal(t, "p:m1 t:x1", list)
	list, _ = c.keyRecords(testRange, read, n.clock.Now())
	require.Empty(t, list)
	want[*api.TimestampUnavailableError](t, "before the task", n.readChanges(testRange, keyRecordsOf(keys.KeySpan(key("x")), created-1, read)).err())
}

func restoreOf(records ...*keyrecord.Record) *locuspb.Request {
	req := taskCommand(locuspb.TaskRequest_RESTORE, "a", nil)
	for _, r := range records {
		req.GetTask().Records = append(req.GetTask().Records, &locuspb.Change{Key: r.EncodeKey(), Value: r.EncodeValue()})
	}
	return req
}

func restoredTask(k string, due hlc.Timestamp) *keyrecord.Record {
	return &keyrecord.Record{
		Kind: keyrecord.Task, Key: key(k), ID: make([]byte, 24), Due: due, Revision: 3, Body: storefmt.MustMarshal(&locuspb.Task{Function: "add"}),
	}
}

func TestARestoredTaskRunsOnce(t *testing.T) {
	c := newTestCluster(t, 3)
	c.countCalls(nil)
	c.split(testRange, "m", 20)
	later := restoredTask("b", hlc.Max)
	req := restoreOf(restoredTask("a", 1), later, restoredTask("x", 1))
	for range 2 { // the duplicate arrives after the task has run
		require.EqualValues(t, 2, c.ok(testRange, req).resp.GetTask().Restored)
		c.tick(5)
		c.wantValue("a", "1")
	}
	require.EqualValues(t, len(later.EncodeValue()), c.leaseholder(testRange).replica(testRange).seq.held.tasks.Load())

	answer := c.ok(testRange, restoreOf(progressOf("job", "a", "y", "q", 7))).resp.GetTask()
	require.Zero(t, answer.Restored)
	require.Equal(t, key("m"), answer.NextKey)
	c.healthy()
}

func TestBadRecordsAreNotRestored(t *testing.T) {
	c := newTestCluster(t, 1)
	for reason, change := range map[string]func(*keyrecord.Record){
		"another keyspace": func(r *keyrecord.Record) { r.Key = keys.KeyspacePrefix(0) },
		"too long":         func(r *keyrecord.Record) { r.Body = make([]byte, 2*keys.MaxValueLen) },
		"no revision":      func(r *keyrecord.Record) { r.Revision = 0 },
		"task":             func(r *keyrecord.Record) { r.Body = []byte{0xff} },
		"kind":             func(r *keyrecord.Record) { r.Kind = keyrecord.Lock },
		"not a message":    func(r *keyrecord.Record) { r.Kind, r.Body = keyrecord.Outbox, nil },
		"frontier":         func(r *keyrecord.Record) { r.Kind = keyrecord.Progress },
		"one span": func(r *keyrecord.Record) {
			*r = *progressOf("job", "a", "c", "b", 1)
			r.Pieces = slices.Repeat(r.Pieces, 2)
		},
	} {
		bad := restoredTask("b", 1)
		change(bad)
		require.ErrorContains(t, c.do(c.node(1), testRange, restoreOf(restoredTask("a", hlc.Max), bad)).err(), reason)
	}
	c.wantRecords(testRange, "")
	c.healthy()
}
