package placement

import (
	"cmp"
	"encoding/hex"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/placement/internal/holdtable"
)

// maxStatusBackups bounds the positions in a status.
const maxStatusBackups = 20

// AdvanceBackup makes or moves the position of a continuous backup. now is the caller's time. Unlike Hold, it does not
// wait for the stores, which hear of the position with their next heartbeat: a node that has just died must not stall
// the backup, and a feed refuses to skip changes that a store has dropped.
//
// Rule C17: The position of a continuous backup only moves forward, and outlives its deadline.
// A position is a hold whose id follows from its name and its user. Its timestamp, its restorable moment and its deadline,
// if it has one, never fall. After the deadline it keeps no history, but its record stays until somebody releases it.
//
// Without it: the slower of two processes takes the position back, or the alert for a dead backup ends with its hold.
//
// Tests: in internal/suites/permissions, TestC17….
func (d *Driver) AdvanceBackup(req *locuspb.AdvanceBackupRequest, now hlc.Timestamp, done func(error)) {
	d.step(func(c *core) {
		if err := cmp.Or(c.ready(), validatePosition(req)); err != nil {
			c.effect(func() { done(err) })
			return
		}
		c.clock = max(c.clock, now)
		var rec *locuspb.Hold
		c.enqueue(job{
			prepare: func() (_ []*locuspb.Mutation, err error) {
				if rec, err = c.positionRecord(req); err != nil {
					return nil, err
				}
				return []*locuspb.Mutation{putMessage(holdKey(string(rec.Id)), rec)}, nil
			},
			commit: func() {
				c.cat.holds.Put(rec)
				c.holdsChange++
			},
			done: done,
		})
	})
}

func validatePosition(req *locuspb.AdvanceBackupRequest) error {
	switch {
	case req.Name == "" || req.Timestamp == 0 || req.DurationMs <= 0:
		return &api.InvalidArgumentError{Reason: "the position of a backup needs a name, a timestamp and a duration"}
	case len(req.Name) > maxOwnerLen:
		return &api.LimitError{What: "length of a backup's name", Limit: maxOwnerLen, Got: int64(len(req.Name))}
	case req.DurationMs > maxHeldAge.Milliseconds():
		return &api.LimitError{What: "duration of a backup's hold in seconds", Limit: int64(maxHeldAge.Seconds()), Got: req.DurationMs / 1000}
	}
	return nil
}

// positionRecord is the record that a request makes. A backup that is stuck at one timestamp, for example because its
// repository is full, can prolong a hold with a deadline only until that timestamp has the age maxHeldAge.
func (d *core) positionRecord(req *locuspb.AdvanceBackupRequest) (*locuspb.Hold, error) {
	id := holdtable.PositionID(req.Name, req.Holder)
	rec := proto.CloneOf(d.cat.holds.Get(string(id)))
	if rec == nil {
		rec = &locuspb.Hold{
			Id: id, Created: uint64(d.clock), Owner: "continuous backup", Holder: req.Holder.GetOwner(), Name: req.Name,
			Backup: new(true), Position: true,
		}
		if err := d.cat.holds.Admit(rec, req.Holder); err != nil {
			return nil, err
		}
	}
	rec.Timestamp, rec.Restorable = max(rec.Timestamp, req.Timestamp), max(rec.Restorable, req.Restorable)
	renewed := min(d.clock, hlc.Timestamp(rec.Timestamp).Add(maxHeldAge))
	switch deadline := uint64(renewed.AddMillis(req.DurationMs)); {
	case req.Lasting && d.cat.version.at >= version.SafeDefaults:
		rec.Deadline = noDeadline
	case rec.Deadline == noDeadline || rec.Deadline < deadline:
		rec.Deadline = deadline
	}
	return rec, nil
}

// describeBackups adds the positions that are furthest behind to a status.
func (d *core) describeBackups(s *locuspb.StatusResponse) {
	for _, h := range d.cat.holds.All() {
		if h.Position {
			age := max(0, d.clock.Sub(hlc.Timestamp(cmp.Or(h.Restorable, h.Created))))
			s.Backups = append(s.Backups, &locuspb.BackupStatus{
				Id: api.ActivityHold + "-" + hex.EncodeToString(h.Id), Name: h.Name, Owner: h.Holder, Timestamp: h.Timestamp,
				Restorable: h.Restorable, AgeMs: int64(age / time.Millisecond), Lapsed: hlc.Timestamp(h.Deadline) <= d.clock,
			})
		}
	}
	slices.SortStableFunc(s.Backups, func(a, b *locuspb.BackupStatus) int { return cmp.Compare(b.AgeMs, a.AgeMs) })
	s.Backups = s.Backups[:min(len(s.Backups), maxStatusBackups)]
}
