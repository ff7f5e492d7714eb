package placement

import (
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

// Users address a snapshot by a keyspace's name and a timestamp, so two keyspaces must never serve the same timestamp
// under the same name. Nodes refuse timestamps below Keyspace.NamedAt (server/internal/ranges/naming).
//
// Invariant: NamedAt is above every timestamp that an earlier keyspace with the name has served. A node serves no
// timestamp above its clock, and the heartbeat that confirms a drop carries that clock. So NamedAt is the highest clock
// of all heartbeats after all nodes have confirmed the drop. As with the drop itself, silent nodes are not waited for.
//
// A rename drops one keyspace and names the other in a single write, before that clock is known. It therefore takes
// three steps, each of which reaches all nodes before the next begins:
//
//  1. NamedAt becomes NamePending, so that no node serves a timestamp of the keyspace when clients learn its new name.
//  2. The keyspace gets its name.
//  3. NamedAt gets its value.

// NamePending is the Keyspace.NamedAt of a keyspace that is being renamed.
const NamePending = math.MaxUint64

// freedFor is how long the name of a dropped keyspace is remembered. No hold keeps an older timestamp readable.
const freedFor = maxHeldAge + maxHoldTime

// pendingNames has the records that were pending at the last sweep.
type pendingNames struct {
	swept time.Duration
	seen  []*locuspb.Keyspace
}

// limitsHistory reports whether a keyspace that gets this name needs a NamedAt.
func (d *core) limitsHistory(name string) bool {
	return d.cat.version.at >= version.Merges && !keys.ForRestores(name)
}

// prepareFree returns the mutations that remember the name of a dropped keyspace and forget outdated names, and the
// function that applies them to the catalog.
func (d *core) prepareFree(name string) (m []*locuspb.Mutation, commit func()) {
	const mostChecked = 16 // keeps the write small; each iteration over the map begins at another name
	if !d.limitsHistory(name) {
		return nil, func() {}
	}
	now := d.clock
	var outdated []string
	checked := 0
	for other, at := range d.cat.freed {
		checked++
		if checked > mostChecked {
			break
		}
		if other != name && at.Add(freedFor) < now {
			outdated = append(outdated, other)
		}
	}
	slices.Sort(outdated)
	for _, other := range outdated {
		m = append(m, deleteKey(recordKey(prefixFreed+other)))
	}
	return append(m, putNumber(prefixFreed+name, uint64(now))), func() {
		d.cat.freed[name] = now
		for _, other := range outdated {
			delete(d.cat.freed, other)
		}
	}
}

// namedAtOfNew returns the NamedAt of a keyspace that is being created. The first keyspace of a name needs none: it is
// empty at earlier timestamps.
func (d *core) namedAtOfNew(name string) (uint64, error) {
	freed, used := d.cat.freed[name]
	switch {
	case !used:
		return 0, nil
	case d.propagationOf(name) != nil || d.clock <= freed:
		return 0, &api.UnavailableError{Reason: "the previous keyspace with this name is still being dropped"}
	}
	return uint64(d.clock), nil
}

// renameInSteps renames keyspaces in the three steps above.
func (d *core) renameInSteps(all []*locuspb.RenameKeyspaceRequest, done func(error)) {
	third := d.then(done, func() {
		named := lists.Map(all, func(req *locuspb.RenameKeyspaceRequest) *locuspb.Keyspace { return d.cat.spaces[req.To] })
		d.settleNames(named, done)
	})
	second := d.then(done, func() { d.changeNames(all, third) })
	d.setNamedAt(func() (chosen []*locuspb.Keyspace, _ hlc.Timestamp, _ error) {
		for _, req := range all {
			if _, _, err := d.prepareRename(req, all); err != nil {
				return nil, 0, err
			}
			if ks := d.cat.spaces[req.From]; ks != nil {
				chosen = append(chosen, ks)
			}
		}
		return chosen, NamePending, nil
	}, second)
}

// settleNames gives the pending NamedAt of keyspaces its value, once all nodes have their current records. It skips
// those that are nil, or that are dropped or renamed meanwhile.
func (d *core) settleNames(named []*locuspb.Keyspace, done func(error)) {
	d.awaitVersion(d.then(done, func() {
		d.setNamedAt(func() (chosen []*locuspb.Keyspace, _ hlc.Timestamp, _ error) {
			for _, was := range named {
				if ks := d.cat.byID[ids.KeyspaceID(was.GetId())]; ks.GetNamedAt() == NamePending && ks.Name == was.GetName() {
					chosen = append(chosen, ks)
				}
			}
			return chosen, d.clock, nil
		}, done)
	}))
}

// sweepNames settles the keyspaces that have been pending since the last sweep, because their rename was interrupted
// and not repeated.
func (d *core) sweepNames(now time.Duration) {
	if now-d.names.swept < 2*d.o.SuspectAfter {
		return
	}
	before := d.names.seen
	d.names = pendingNames{swept: now}
	for _, id := range slices.Sorted(maps.Keys(d.cat.unfinished)) {
		if ks := d.cat.byID[id]; ks.GetNamedAt() == NamePending {
			d.names.seen = append(d.names.seen, ks)
			if slices.Contains(before, ks) {
				d.settleNames([]*locuspb.Keyspace{ks}, func(error) {}) // after an error, the next sweep tries again
			}
		}
	}
}

// setNamedAt changes the keyspaces that choose returns, if any, and calls done when all nodes have the current map.
func (d *core) setNamedAt(choose func() ([]*locuspb.Keyspace, hlc.Timestamp, error), done func(error)) {
	var changed []*locuspb.Keyspace
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, err error) {
			chosen, at, err := choose()
			changed = nil
			for _, ks := range chosen {
				next := proto.CloneOf(ks)
				next.NamedAt = uint64(at)
				changed, m = append(changed, next), append(m, putMessage(spaceKey(next.Name), next))
			}
			return m, err
		},
		commit: func() {
			for _, next := range changed {
				d.cat.putSpace(next)
				d.cl.version++
			}
			d.awaitVersion(done)
		},
		done: func(err error) {
			if err != nil {
				done(err)
			}
		},
	})
}

// then returns a callback that continues with next, under the lock. After an error or the end of the term, it calls
// failed instead.
func (d *core) then(failed func(error), next func()) func(error) {
	return func(err error) {
		d.locked(func() {
			if err == nil {
				err = d.ready()
			}
			if err != nil {
				d.effect(func() { failed(err) })
				return
			}
			next()
		})
	}
}
