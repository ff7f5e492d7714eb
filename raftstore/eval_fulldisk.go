package raftstore

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/footprint"
	"github.com/locuskv/locus/raftstore/internal/fulldisk"
)

// This file applies rule A9, which package fulldisk states, to commands, transactions and the steps of jobs.

// Disks tells a store about the nearly full disks of the cluster. Its methods must not wait.
type Disks interface {
	// Full returns the error for a write that adds data at a key of a range; nil if all of the range's stores have room
	// and its keyspace is not over its quota.
	Full(d *topology.Descriptor, key []byte) *api.DiskFullError
	// Upkeep reports whether a call only keeps track of who works on existing data, or holds it.
	Upkeep(call *locuspb.CallRequest) bool
}

// roomyDisks is the default of Options.Disks.
type roomyDisks struct{}

func (roomyDisks) Full(*topology.Descriptor, []byte) *api.DiskFullError { return nil }
func (roomyDisks) Upkeep(*locuspb.CallRequest) bool                     { return false }

// commandBytes is about what a command adds to the disk besides its puts and its result: mainly its session's record.
const commandBytes = 128

// mayStore returns an *api.DiskFullError if a command's writes must not go to the disks that are nearly full. own has the
// writes to this range, and others those of each of the parts of a transaction.
func (b *batch) mayStore(req *locuspb.Request, resp *locuspb.Response, own []entry.DataWrite, parts []*part, others [][]entry.DataWrite) error {
	s := b.q.r.store
	var effect fulldisk.Effect
	full := s.opts.Disks.Full(b.desc, message.RoutingKey(req))
	if full != nil {
		if full.Keyspace != "" {
			b.q.r.recountSoon() // it may only seem to be over its quota
		}
		if len(b.sent) > 0 {
			return s.refuseFor(full)
		}
		if isPut := func(w entry.DataWrite) bool { return !w.Delete }; len(parts) == 0 && !slices.ContainsFunc(own, isPut) {
			return nil // without reading what it deletes
		}
		if err := b.addEffect(&effect, own); err != nil {
			return err
		}
	}
	for i, p := range parts {
		theirs, ok := api.FromProto(p.grant.DiskFull).(*api.DiskFullError)
		if !ok {
			continue
		}
		if len(p.grant.Sizes) != len(p.Writes) {
			return &api.InternalError{Reason: "a range granted a lock on a full disk without the sizes of its records"}
		}
		if full == nil || full.Keyspace != "" || theirs.Keyspace == "" && theirs.Free < full.Free {
			full = theirs
		}
		for _, w := range others[i] {
			at, _ := slices.BinarySearchFunc(p.Writes, w.Key, bytes.Compare)
			effect.Add(&w, int(p.grant.Sizes[at]))
		}
	}
	if effect.Bytes() == 0 {
		return nil
	}
	kind, ok := effect.Kind(s.isUpkeep(req))
	if !ok {
		return s.refuseFor(full)
	}
	return s.takeRoom(kind, effect.Bytes()+commandBytes+min(len(resp.GetCall().GetResult()), maxKeptResult), full)
}

// RoomOnDisk implements a part of jobeval.Range.
func (b jobBatch) RoomOnDisk(key []byte) error {
	s := b.q.r.store
	if full := s.opts.Disks.Full(b.desc, key); full != nil {
		return s.refuseFor(full)
	}
	return nil
}

// addEffect adds writes to this range to an effect. Of several writes to a key, only the last is stored.
func (b *batch) addEffect(effect *fulldisk.Effect, writes []entry.DataWrite) error {
	seen := make(map[string]bool, len(writes))
	for _, w := range slices.Backward(writes) {
		if seen[string(w.Key)] {
			continue
		}
		seen[string(w.Key)] = true
		old, err := b.sizeOf(w.Key)
		if err != nil {
			return err
		}
		effect.Add(&w, old)
	}
	return nil
}

// sizeOf returns the size of a key's record, as that of the write that would create it; 0 if there is none.
func (b *batch) sizeOf(key []byte) (int, error) {
	r, found, err := b.reader.get(key)
	if err != nil || !found {
		return 0, b.fail(err)
	}
	return (&entry.DataWrite{Key: key, Value: r.Value}).Size(), nil
}

// reportDisk refuses a lock that must not go to a nearly full disk, or adds to its answer what the commit is judged by.
func (b *batch) reportDisk(q *locuspb.LockRequest, answer *locuspb.LockResponse) error {
	s := b.q.r.store
	full := s.opts.Disks.Full(b.desc, q.Key)
	switch {
	case full == nil || len(q.Writes) == 0:
		return nil
	case q.OnFullDisk == locuspb.LockRequest_CHARGE:
		if err := s.takeRoom(fulldisk.Locking, lockSize(q), full); err != nil {
			return err
		}
	case q.OnFullDisk != locuspb.LockRequest_GRANT:
		return s.refuseFor(full)
	}
	answer.DiskFull = api.ToProto(full)
	for _, key := range q.Writes {
		size, err := b.sizeOf(key)
		if err != nil {
			return err
		}
		answer.Sizes = append(answer.Sizes, int64(size))
	}
	return nil
}

// onFullDisk returns what the range of a part does with the transaction if it has a nearly full disk. Locks take room
// too, so a transaction whose commit would certainly be refused gets none.
func (t *transaction) onFullDisk(p *footprint.Part) locuspb.LockRequest_OnFullDisk {
	all := t.req.GetTransact()
	lasting := func(m *locuspb.Mutation) bool { return !m.Delete && cmp.Or(m.TtlMs, m.ExpiresMs) == 0 }
	puts, deletes := countWrites(all.Mutations, all.Adds)
	putsHere, _ := countWrites(p.Mutations, p.Adds)
	switch {
	case all.Call == nil && puts == 0, t.r.store.isUpkeep(t.req):
		return locuspb.LockRequest_GRANT
	case putsHere > deletes && (len(p.Adds) > 0 || slices.ContainsFunc(p.Mutations, lasting)):
		return locuspb.LockRequest_REFUSE
	}
	return locuspb.LockRequest_CHARGE
}

func countWrites(mutations []*locuspb.Mutation, adds []*locuspb.Add) (puts, deletes int) {
	for _, m := range mutations {
		if m.Delete {
			deletes++
		}
	}
	return len(mutations) - deletes + len(adds), deletes
}

// checkOwnDisks refuses a transaction before it asks for locks, if its anchor would certainly refuse the commit. One
// with an idempotency key goes on, because the anchor may have its outcome.
func (t *transaction) checkOwnDisks(own *footprint.Part) error {
	s := t.r.store
	full := s.opts.Disks.Full(t.r.snapshot().desc, message.RoutingKey(t.req))
	if full != nil && t.req.Idempotency == nil && t.onFullDisk(own) == locuspb.LockRequest_REFUSE {
		return s.refuseFor(full)
	}
	return nil
}

func (s *Store) isUpkeep(req *locuspb.Request) bool {
	call := message.Call(req)
	return call != nil && s.opts.Disks.Upkeep(call)
}

// takeRoom counts bytes against an allowance, or returns the error of the disk. Allowances bound the replaced versions
// on a disk. A quota does not count those, so it needs none.
func (s *Store) takeRoom(kind fulldisk.Kind, size int, full *api.DiskFullError) error {
	if full.Keyspace != "" || s.allowance.Take(kind, size, full.Free, s.opts.Retention, s.opts.Monotonic()) {
		return nil
	}
	return s.refuseFor(full)
}

// refuseFor counts a refusal, and returns its error.
func (s *Store) refuseFor(full *api.DiskFullError) error {
	if full.Keyspace == "" {
		s.metrics.diskRefusals.Add(1)
	}
	return full
}
