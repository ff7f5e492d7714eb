package placement

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
)

// A keyspace is created in steps. The ranges themselves show the effect of each, so any driver can continue from the
// current state. The record lists the keys at which ranges must begin. In each round, a range that has such keys inside
// is split at the one in their middle, so n ranges take log n rounds. When all ranges begin where they should and have
// their voters, the record's Creating mark is removed.
//
// The ranges are split off the tail, which is the range of all keys above the last keyspace. It is split at the first
// key of keyspace id+1, which leaves its left part to the keyspace.

// creation is a keyspace that is being created.
type creation struct {
	waiters  []func(*locuspb.Keyspace, error)
	ending   bool          // the write that removes the Creating mark is under way
	patience time.Duration // when placementWait ends; 0 before the first round
}

// placementWait is how long the creation of a keyspace waits for its rules to be met, which usually takes a few seconds.
// That of a strict keyspace goes on, and its callers get an error after twice this time, before the command line gives up.
const placementWait = 12 * time.Second

// await calls done when a keyspace is complete. The keyspace's record is durable already.
func (d *core) await(ks *locuspb.Keyspace, done func(*locuspb.Keyspace, error)) {
	id := ids.KeyspaceID(ks.Id)
	b := d.creations[id]
	if b == nil {
		b = &creation{}
		d.creations[id] = b
		d.cat.nextKeyspace = max(d.cat.nextKeyspace, uint64(ks.Id)+1)
		d.cat.putSpace(ks)
		d.cl.version++
	}
	if len(b.waiters) >= maxWaiters {
		d.effect(func() {
			done(nil, &api.OverloadedError{What: "placement driver", RetryAfter: d.o.BusyReportInterval})
		})
		return
	}
	b.waiters = append(b.waiters, done)
	d.askForHeartbeats()
}

// answer calls the callbacks of all who wait for the keyspace.
func (b *creation) answer(d *core, ks *locuspb.Keyspace, err error) {
	for _, w := range b.waiters {
		d.effect(func() { w(ks, err) })
	}
	b.waiters = nil
}

// advanceCreations begins the next splits of keyspaces that are being created, and ends the creation of those that are
// complete.
func (d *core) advanceCreations(now time.Duration) {
	for _, id := range slices.Sorted(maps.Keys(d.creations)) {
		ks, b := d.cat.byID[id], d.creations[id]
		if b.ending {
			continue
		}
		if b.patience == 0 {
			b.patience = now + placementWait
		}
		begins := [][]byte{keys.KeyspacePrefix(id), keys.KeyspacePrefix(id + 1)}
		// A keyspace with rules is moved while it has only one range.
		waits := ks.Strict || !locality.RulesOf(ks).IsZero() && now < b.patience && d.cl.countNodes(Suspect) == 0
		if waits && (!d.splitAtAll(now, begins) || !d.inPlace(ks, now < b.patience)) {
			if err := d.whyUnplaced(ks, now >= b.patience+placementWait); err != nil {
				b.answer(d, nil, err)
			}
			continue
		}
		begins = append(begins, ks.SplitAt...)
		slices.SortFunc(begins, bytes.Compare)
		if d.splitAtAll(now, begins) && d.complete(id) {
			d.endCreation(ks, b)
		}
	}
}

// whyUnplaced returns the error for those who wait for a strict keyspace, or nil if they should go on waiting. Clients
// don't retry it, so that they report it instead of their deadline.
func (d *core) whyUnplaced(ks *locuspb.Keyspace, overdue bool) error {
	rules, up := locality.RulesOf(ks), d.upInside(ks, nil)
	if !rules.Strict || !overdue && up >= quorum(d.replicasOf(ks)) || d.nodesReported() != nil || d.inPlace(ks, false) {
		return nil
	}
	return invalid("keyspace %s is recorded, but takes no writes until its replicas are in %s (nodes that are up there: %d): "+
		"see locus status, or alter or drop it", ks.Name, rules.Where(), up)
}

// upInside counts the nodes that a keyspace's rules allow, and that are up or have one of some voters.
func (d *core) upInside(ks *locuspb.Keyspace, voters []topology.Replica) int {
	inside := allowedBy(d.cl.staying(), locality.RulesOf(ks))
	return lists.Count(inside, func(n *node) bool { return n.state == Up || slices.ContainsFunc(voters, onStore(n.id)) })
}

// inPlace says whether all replicas of a keyspace, and optionally its leases, are where its rules want them.
//
// Rule L45: A keyspace with rules takes no writes before its creation has ended.
// Until then its replicas move without regard to history, and backups leave it out. The creation of a strict keyspace ends
// only when all its replicas, learners included, are inside its regions and zones.
//
// Without it: the first records go to the replicas of the tail, which are in any region. Or a continuous backup
// can't read them after the moves, and gets a gap.
//
// Also enforced in server/internal/dispatch/write.go.
//
// Tests: in internal/suites/regions, TestStrictCreation, TestL45….
func (d *core) inPlace(ks *locuspb.Keyspace, withLeases bool) bool {
	rules := locality.RulesOf(ks)
	for _, r := range d.cl.tile().in(keys.KeyspaceSpan(ids.KeyspaceID(ks.Id))) {
		for _, rep := range r.desc.Replicas {
			n := d.cl.nodes[rep.Store]
			if n == nil || !rules.Allows(locality.PlaceOf(n.info)) || withLeases && n.id == r.leader && !rules.Lease.Contains(locality.PlaceOf(n.info)) {
				return false
			}
		}
	}
	return true
}

// splitAtAll begins splits of the ranges that have some of the sorted keys inside. It returns true if all keys are
// beginnings of ranges.
func (d *core) splitAtAll(now time.Duration, begins [][]byte) bool {
	t, all := d.cl.tile(), true
	for len(begins) > 0 {
		r, ok := t.at(begins[0])
		if !ok {
			all, begins = false, begins[1:]
			continue
		}
		n := 0
		for n < len(begins) && r.desc.Span.Contains(begins[n]) {
			n++
		}
		inside := begins[:n]
		begins = begins[n:]
		if equalKey(inside[0], r.desc.Span.Start) {
			inside = inside[1:]
		}
		if len(inside) > 0 {
			all = false
			d.split(now, r, inside[len(inside)/2], "a keyspace is being created", nil)
		}
	}
	return all
}

// split begins a split that a user has asked for, if the range can take an operator and there is an id for the new range.
func (d *core) split(now time.Duration, r *rangeState, key []byte, reason string, done func(error)) bool {
	if !d.idle(now, r) {
		return false
	}
	id, ok := d.takeOne()
	if !ok {
		return false
	}
	op := splitAt(key, id)
	// A restore only splits to load in parallel, so its boundaries may be merged away.
	space, _ := keys.KeyspaceOf(key)
	op.GetSplit().Pin = d.cat.version.at >= version.Merges && !keys.ForRestores(d.cat.byID[space].GetName())
	op.RangeId, op.Reason = uint64(r.id), reason
	op.ConfEpoch, op.BoundsEpoch = r.desc.Epoch.Conf, r.desc.Epoch.Bounds
	d.begin(now, r, op, done)
	return true
}

// complete says whether known ranges cover the keyspace, and each has a leaseholder and as many voters as there can be.
func (d *core) complete(id ids.KeyspaceID) bool {
	span, t := keys.KeyspaceSpan(id), d.cl.tile()
	if len(t.holesIn(span)) > 0 {
		return false
	}
	return !slices.ContainsFunc(t.in(span), func(r *rangeState) bool { return d.cl.leaseholder(r) == 0 || d.underreplicated(r) })
}

// underreplicated says whether a range has fewer voters on stores that are not dead than it should: the wanted number,
// or the number of stores that can get a replica if that is lower. Nobody waits for a silent store to be declared dead.
func (d *core) underreplicated(r *rangeState) bool {
	heard, now := 0, d.o.Now()
	for _, n := range d.cl.nodes {
		if n.state != Dead && !n.leaving && n.silence(now) < d.o.SuspectAfter {
			heard++
		}
	}
	return d.cl.healthyVoters(r.desc) < min(d.wanted(r), heard)
}

// endCreation records that a keyspace is complete.
func (d *core) endCreation(ks *locuspb.Keyspace, b *creation) {
	b.ending = true
	ready := proto.CloneOf(ks)
	ready.Creating, ready.SplitAt = false, nil
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			if d.cat.spaces[ks.Name] != ks {
				return nil, nil // dropped meanwhile
			}
			return []*locuspb.Mutation{putMessage(spaceKey(ks.Name), ready)}, nil
		},
		commit: func() {
			if d.cat.spaces[ks.Name] == ks {
				d.cat.putSpace(ready)
				d.cl.version++
				delete(d.creations, ids.KeyspaceID(ks.Id))
				b.answer(d, ready, nil)
			}
		},
		done: func(error) { d.locked(func() { b.ending = false }) },
	})
}
