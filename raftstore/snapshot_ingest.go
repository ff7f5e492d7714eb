package raftstore

import (
	"bytes"
	"cmp"
	"fmt"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// ingest replaces a range's data by that of a snapshot, in steps on the apply queue, between the entries of other
// ranges:
//
//	set the ingest flag -> wipe old data -> write new data -> write the state and clear the flag -> checkpoint
//
// Rule E4: A snapshot replaces a replica atomically.
// The snapshot file is synced first. The log reset, the hard state and the checkpoint are then written in one frame,
// and the old log remains valid until that frame is durable. While the snapshot is being ingested, no other checkpoint
// is taken, and the replica is flagged and serves nothing. So until that frame is durable, a crash goes back to the old
// data and the old log, as if the snapshot had never come.
//
// Without it: a checkpoint is taken after half of the old data is wiped, and a crash makes that state permanent. Or the
// log is reset first, and a crash leaves the old data without the entries that follow it.
//
// Also enforced in store_checkpoint.go (checkpoint).
//
// Tests: TestE4ACrashInAnIngestGoesBack (every step a crash), TestE4NoCheckpointInsideAnIngest,
// TestE4TheFileIsSyncedFirst, TestSecondSnapshotDuringIngest; the simulation.
type ingest struct {
	a       *applier
	r       *Replica
	task    *appendTask
	in      *incomingSnapshot
	desc    *topology.Descriptor
	applied storefmt.AppliedState
	wipe    []keys.Span // engine spans that are still to be wiped
	file    *snapshotFile
	batch   engine.Batch
	size    int
	// absorbed is the frozen neighbor that the snapshot replaces; nil if there is none.
	absorbed *Replica
}

// startIngest begins the ingest of the snapshot in a storage message, or queues it if another one is under way.
func (r *Replica) startIngest(t *appendTask) {
	id := string(t.snapshot.GetData())
	in := r.raft.incoming[id]
	delete(r.raft.incoming, id)
	if in == nil {
		r.store.fatal(fmt.Errorf("raftstore: range %s: Raft asks for a snapshot that was not received", r.id))
		return
	}
	// While this is set, the replica accepts no other snapshot, and its reserved span does not change (see
	// reserveSpan).
	r.update(func(s *replicaState) { s.ingesting = true })
	a := r.store.applier
	a.run(func() { a.whenNoIngest(func() { a.beginIngest(r, t, in) }) })
}

// whenNoIngest calls f at once, or at the end of the ingest that is under way. REQUIRES: it runs on the apply queue.
func (a *applier) whenNoIngest(f func()) {
	if a.ingest != nil {
		a.waiting = append(a.waiting, f)
		return
	}
	f()
}

// beginIngest opens the snapshot's file, sets the ingest flag and queues the first step.
func (a *applier) beginIngest(r *Replica, t *appendTask, in *incomingSnapshot) {
	invariant.Check(a.ingest == nil, "range %s: an ingest begins during another one (E4)", r.id)
	r.outbox.reset(false)
	if r.snapshot().gone {
		// The replica was removed meanwhile, and its data is being wiped. New data might be left behind.
		a.s.discardFile(in.path)
		return
	}
	chunk, err := func() ([]byte, error) {
		f, err := a.s.openSnapshotFile(in.path)
		if err != nil {
			return nil, err
		}
		a.ingest = &ingest{a: a, r: r, task: t, in: in, file: f}
		return f.next()
	}()
	if err != nil {
		a.s.fatal(err)
		return
	}
	g := a.ingest
	var head *locuspb.SnapshotHead
	if head, g.desc, g.applied, err = decodeSnapshotHead(chunk); err == nil && head.Format == snapshotRecords {
		err = a.raiseFormat(version.Records)
	}
	if err == nil && g.applied.NeedsExpiry() {
		err = a.raiseFormat(version.Expiry)
	}
	if err == nil && g.applied.Merge.Active() {
		err = a.raiseFormat(version.Merges)
	}
	if err != nil {
		a.s.fatal(err)
		return
	}
	invariant.Check(r.snapshot().ingesting, "range %s is wiped while it serves reads (E4)", r.id)
	invariant.Check(g.applied.Index > r.apply.state.Index,
		"range %s: a snapshot at entry %d replaces the state at %d (E2)", r.id, g.applied.Index, r.apply.state.Index)
	if old := r.apply.desc; old != nil {
		g.wipe = append(append(g.wipe, storefmt.DataSpan(old.Span)), storefmt.RecordSpans(old.Span)...)
	}
	g.wipe = append(append(g.wipe, storefmt.DataSpan(g.desc.Span), storefmt.LocalSpan(r.id, storefmt.SuffixSession)), storefmt.RecordSpans(g.desc.Span)...)
	if in.inPlace {
		g.wipe = append(givenUp(r.apply.desc, g.desc), in.deleted...)
	}
	g.replaceAbsorbed()
	flag := &locuspb.IngestFlag{SnapshotId: in.head.Id, Index: in.head.Index, Term: in.head.Term}
	g.put(engine.Op{Key: storefmt.LocalKey(r.id, storefmt.SuffixIngest), Value: storefmt.MustMarshal(flag)})
	g.next(g.wipeStep)
}

// next flushes what the last step wrote and queues the next one.
func (g *ingest) next(step func()) {
	if !g.flush() {
		return
	}
	if e, ok := g.a.s.engine.(engine.Pressured); ok && e.Pressure() > 0 {
		g.a.s.after(time.Duration(e.Pressure()*float64(longestIngestPause)), func() { g.a.run(step) })
		return
	}
	g.a.run(step)
}

// longestIngestPause follows each step while compactions are furthest behind, which leaves 5 MiB a second. At full speed a
// large snapshot would make the engine block the applier, and with it all ranges of the store.
const longestIngestPause = 50 * time.Millisecond

func (g *ingest) put(op engine.Op) {
	g.a.s.opts.Eraser.ingesting(op)
	g.batch.Ops = append(g.batch.Ops, op)
	g.size += len(op.Key) + len(op.Value)
}

// flush commits the batch to the engine at the next sequence. It returns false if the store has stopped.
func (g *ingest) flush() bool {
	if len(g.batch.Ops) == 0 {
		return true
	}
	g.a.seq++
	g.batch.Seq = g.a.seq
	if err := g.a.s.commit(g.batch); err != nil {
		g.a.s.fatal(err)
		return false
	}
	g.batch, g.size = engine.Batch{}, 0
	return true
}

// wipeBatch bounds the number of keys that one step deletes.
const wipeBatch = 2000

// wipeStep deletes up to wipeBatch keys of the old data.
func (g *ingest) wipeStep() {
	if len(g.wipe) == 0 {
		g.loadStep()
		return
	}
	rest, err := g.a.wipeSome(g.wipe[0])
	if err != nil {
		g.a.s.fatal(err)
		return
	}
	g.wipe[0] = rest
	if rest.Empty() {
		g.wipe = g.wipe[1:]
	}
	g.next(g.wipeStep)
}

// keysIn returns up to limit keys of an engine span that exist at seq, and the rest of the span behind them. The next
// call continues with the rest, so that it does not iterate over the keys that were deleted meanwhile.
func keysIn(e engine.Engine, span keys.Span, seq ids.Seq, limit int) (found [][]byte, rest keys.Span, err error) {
	it := e.NewIterator(engine.IterOptions{Span: span, Seq: seq})
	defer it.Close()
	for ; it.Valid(); it.Next() {
		if len(found) == limit {
			return found, keys.Span{Start: bytes.Clone(it.Key()), End: span.End}, nil
		}
		found = append(found, append([]byte(nil), it.Key()...))
	}
	return found, keys.Span{Start: span.End, End: span.End}, it.Err()
}

// loadStep writes one chunk of the snapshot, in batches that do not exceed the engine's limits.
func (g *ingest) loadStep() {
	chunk, err := g.file.next()
	if err != nil {
		g.a.s.fatal(err)
		return
	}
	if chunk[0] == chunkEnd {
		g.finish()
		return
	}
	limits := g.a.s.engine.Limits()
	err = eachRecord(chunk[1:], func(key, value []byte) error {
		if int64(g.size+len(key)+len(value)) > limits.MaxBatchBytes/2 || int64(len(g.batch.Ops)) >= limits.MaxBatchOps/2 {
			if !g.flush() {
				return errStopped
			}
		}
		g.put(engine.Op{Key: key, Value: value})
		return nil
	})
	if err != nil {
		g.a.s.fatal(err)
		return
	}
	g.next(g.loadStep)
}

// finish writes the range's state, clears the ingest flag, and takes the checkpoint that makes the snapshot durable.
func (g *ingest) finish() {
	if !g.flush() {
		return
	}
	a, r := g.a, g.r
	seq := a.seq + 1
	h := retention.NewHistory(r.id, seq-1, g.applied.TS)
	g.put(engine.Op{Key: storefmt.LocalKey(r.id, storefmt.SuffixApplied), Value: g.applied.Encode()})
	g.put(engine.Op{Key: storefmt.LocalKey(r.id, storefmt.SuffixDescriptor), Value: storefmt.EncodeDescriptor(g.desc)})
	g.put(engine.Op{Key: storefmt.LocalKey(r.id, storefmt.SuffixLineage), Value: h.Encode()})
	g.put(engine.Op{Key: storefmt.LocalKey(r.id, storefmt.SuffixIngest), Delete: true})
	if !g.flush() {
		return
	}
	if err := g.file.file.Close(); err != nil {
		a.s.logger.Debug("a snapshot file could not be closed", "error", err)
	}
	a.s.clock.Advance(g.applied.TS)
	held, err := a.s.loadLocks(g.desc.Span, seq)
	if err != nil {
		a.s.fatal(err)
		return
	}
	r.apply.state = g.applied
	r.apply.desc = g.desc
	r.apply.locks = held
	lastWrite := cmp.Or(hlc.Timestamp(g.in.head.LastWrite), g.applied.TS)
	r.apply.lastWrite, r.apply.lastRecord = lastWrite, g.applied.TS
	a.ingest = nil
	w := g.task.write
	w.Reset = &raftlog.Position{Index: g.applied.Index, Term: g.applied.Term}
	meta := storefmt.GroupMeta{Replica: r.self}
	w.Meta = meta.Encode()
	a.s.checkpoints.changed.Put(r.id, true)
	a.s.checkpointNow(raftlog.Batch{Groups: []raftlog.Write{w}}, func() {
		r.mu.Lock()
		st := &r.mu.state
		invariant.Check(st.ingesting, "range %s has served reads before its snapshot was durable (E4)", r.id)
		invariant.Check(seq > st.visible,
			"range %s: a snapshot at sequence %d, but %d is visible (D1)", r.id, seq, st.visible)
		r.history = h
		st.desc = g.desc
		st.applied = g.applied
		st.visible = seq
		st.ingesting = false
		st.gen, st.change = a.s.gens.Add(1), lastChangeOf(g.applied)
		st.locks, st.locksSince = held, seq
		st.lastWrite = lastWrite
		st.lastRecord = g.applied.TS
		st.roughAt = g.applied.Count
		st.reserved = keys.Span{}
		st.damaged = false // nothing of the old data is left
		r.mu.Unlock()
		r.noteChange()
		a.s.reindex(r)
		if g.absorbed != nil {
			a.s.removeWiped(g.absorbed.id)
		}
		a.s.clocks.stale.Store(true)
		a.s.metrics.restored.Add(1)
		a.s.discardFile(g.in.path)
		r.deliver(g.task.responses, false)
		r.post(raftInput{run: r.ingestDone})
	})
	waiting := a.waiting
	a.waiting = nil
	for _, f := range waiting {
		a.whenNoIngest(f)
	}
}
