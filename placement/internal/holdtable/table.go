// Package holdtable keeps the placement driver's holds, indexed so that ticks and heartbeats need not visit them all,
// and decides who may make, renew and release one.
//
// A hold applies to all live stores, because the ranges that a reader has not reached yet must keep their data too. It
// has a deadline, because a client that crashes releases nothing. The positions of sinks and of continuous backups have
// a budget of bytes instead (rule Y4).
package holdtable

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/share"
)

// Limit bounds the holds of a cluster. One owner can have 1,024.
var Limit = share.Limit{Name: "holds", Max: share.Each(1024), Cure: "locus activity --kind hold lists them, and locus activity end releases them"}

// Table is a set of holds, which must not be modified while it has them. It is not safe for concurrent use.
type Table struct {
	byID               map[string]*locuspb.Hold
	byTime, byDeadline []*locuspb.Hold
	counts             map[string]int64 // by account
	frontier           []*locuspb.Held  // nil: it has to be computed
}

// New returns an empty table.
func New() *Table { return &Table{byID: map[string]*locuspb.Hold{}, counts: map[string]int64{}} }

func byTime(a, b *locuspb.Hold) int {
	return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), cmp.Compare(b.Deadline, a.Deadline), bytes.Compare(a.Id, b.Id))
}

func byDeadline(a, b *locuspb.Hold) int {
	return cmp.Or(cmp.Compare(a.Deadline, b.Deadline), bytes.Compare(a.Id, b.Id))
}

// Get returns the hold with an id, or nil.
func (t *Table) Get(id string) *locuspb.Hold { return t.byID[id] }

// All returns the holds, ordered by timestamp. The slice is valid until the table changes.
func (t *Table) All() []*locuspb.Hold { return t.byTime }

// Put adds a hold, or replaces the one with its id.
func (t *Table) Put(h *locuspb.Hold) {
	t.Delete(string(h.Id))
	i, _ := slices.BinarySearchFunc(t.byTime, h, byTime)
	j, _ := slices.BinarySearchFunc(t.byDeadline, h, byDeadline)
	t.byTime, t.byDeadline = slices.Insert(t.byTime, i, h), slices.Insert(t.byDeadline, j, h)
	t.byID[string(h.Id)], t.frontier = h, nil
	t.counts[account(h)]++
}

// Delete removes a hold, if it exists.
func (t *Table) Delete(id string) {
	h := t.byID[id]
	if h == nil {
		return
	}
	i, _ := slices.BinarySearchFunc(t.byTime, h, byTime)
	j, _ := slices.BinarySearchFunc(t.byDeadline, h, byDeadline)
	t.byTime = slices.Delete(t.byTime, i, i+1)
	t.byDeadline = slices.Delete(t.byDeadline, j, j+1)
	t.frontier = nil
	delete(t.byID, id)
	t.counts[account(h)]--
	if t.counts[account(h)] == 0 {
		delete(t.counts, account(h))
	}
}

// Expired returns the ids of the holds whose deadlines have passed, except for positions (rule C17).
func (t *Table) Expired(now hlc.Timestamp) (ids []string) {
	for _, h := range t.byDeadline {
		if hlc.Timestamp(h.Deadline) > now {
			break
		}
		if !h.Position {
			ids = append(ids, string(h.Id))
		}
	}
	return ids
}

// Frontier is what stores need to know of the holds, by timestamp. Keeping a timestamp readable keeps all later ones
// readable, so a later timestamp matters only if its deadline is later than those of all earlier ones. The caller must
// not modify the result.
func (t *Table) Frontier() []*locuspb.Held {
	if t.frontier == nil {
		var last, lastFirm uint64 // a backup's or a sink's position may give way (rule Y4), so it stands for no firm hold
		for _, h := range t.byTime {
			if h.Deadline > last || h.Deadline > lastFirm && !h.Position {
				t.frontier = append(t.frontier, &locuspb.Held{Timestamp: h.Timestamp, Deadline: h.Deadline, Yields: h.Position})
			}
			last = max(last, h.Deadline)
			if !h.Position && hlc.Timestamp(h.Deadline) != hlc.Max {
				lastFirm = max(lastFirm, h.Deadline)
			}
		}
	}
	return t.frontier
}

// Namesakes returns the ids of the other holds with the name and the user of h. Owners that are no users share their
// names, because a process may be restarted on another host.
func (t *Table) Namesakes(h *locuspb.Hold) (ids []string) {
	for _, other := range t.byTime {
		sameUser := other.Holder == h.Holder || !share.IsUser(other.Holder) && !share.IsUser(h.Holder)
		if h.Name != "" && other.Name == h.Name && sameUser && other != h && !h.Position && !other.Position {
			ids = append(ids, string(other.Id))
		}
	}
	return ids
}

// PositionID returns the id of the position that a caller has with a name. As in Namesakes, owners that are no users
// share their names. The id is shorter than those that callers choose for their holds, so it is never one of those.
func PositionID(name string, by *locuspb.Holder) []byte {
	user := ""
	if share.IsUser(by.GetOwner()) {
		user = by.GetOwner()
	}
	sum := sha256.Sum256([]byte(user + "\x00" + name))
	return sum[:12]
}

// account is the owner whose share of the limit a hold uses. Released clients label the holds of backups like those of
// other snapshots. Those have a share of their own, so that the watches of the same owner can't use it up.
func account(h *locuspb.Hold) string {
	if h.Backup == nil && h.Owner == "snapshot" {
		return h.Holder + " (snapshots)"
	}
	return h.Holder
}

// Admit returns an error unless there is room for a new hold. Only backups get the reserve, and not the other holds
// of an administrator, whose watch can be in a crash loop like any other. A hold that replaces one namesake counts for
// no owner, because both exist only until the stores have confirmed it.
func (t *Table) Admit(h *locuspb.Hold, by *locuspb.Holder) error {
	c := share.Claimant{Owner: account(h)}
	if h.GetBackup() && (by == nil || by.Admin) {
		c.Class = share.System
	} else if len(t.Namesakes(h)) == 1 {
		return Limit.Check(int64(len(t.byTime)), 0, 1, share.Claimant{Owner: c.Owner, Class: share.Admin})
	}
	return Limit.Check(int64(len(t.byTime)), t.counts[c.Owner], 1, c)
}

// Usage returns how much of the limit is in use.
func (t *Table) Usage() share.Usage {
	var top string
	var most int64
	for owner, n := range t.counts {
		if n > most || n == most && owner < top {
			top, most = owner, n
		}
	}
	return Limit.Usage(int64(len(t.byTime)), top, most)
}

// MayChange returns an error unless a caller may renew or release a hold, which may be nil.
//
// Rule U19: An activity belongs to its user.
// Only the user who has made a hold, or an administrator, renews or releases it. A hold that was made without
// permissions, or through a node of an earlier release, can be changed by whoever knows its id. EndActivity looks for
// connections, queries, calls and watches only among those of its caller, unless that is an administrator.
//
// Without it: a monitoring user reads the id of a backup's hold in the list, and releases it.
//
// Tests: in placement, TestU19AHoldBelongsToItsUser; in internal/suites/permissions, TestU19WhoSeesAndEndsActivities.
func MayChange(h *locuspb.Hold, by *locuspb.Holder) error {
	if by == nil || by.Admin || !share.IsUser(h.GetHolder()) || h.Holder == by.Owner {
		return nil
	}
	return &api.DeniedError{User: by.Owner, Needs: api.ClusterAdmin(), Reason: "the hold belongs to another user"}
}
