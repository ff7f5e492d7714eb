package storesim

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/replicacheck"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/storesim/internal/sim"
)

// At the end of some runs a store loses keys without an error. The checkers must find that by themselves, and name the
// keys. From the verdict on, the store must not deny any of them (rule O12), and the replica must be replaced (rules O13
// and O14).
//
// This comes last, because until the verdict such a store gives wrong answers, and copies the loss with its snapshots.

// coldKeys is the number of keys that are written once, before the faults, and that no client uses.
const coldKeys = 12

func coldKey(i int) []byte { return keys.Layout{ID: 2}.Encode(fmt.Appendf(nil, "cold-%02d", i)) }

// loss is the loss of some cold keys by one store.
type loss struct {
	victim *Node
	keys   [][]byte // in order
	// marked is the process of the victim that has confirmed a verdict; nil: none has.
	marked *sim.Process
	// reported: a checker has listed the keys.
	reported bool
	// repair: the driver replaces damaged replicas.
	repair bool
}

func (r *run) writeColdKeys() error {
	write := &locuspb.WriteRequest{}
	for i := range coldKeys {
		write.Mutations = append(write.Mutations, &locuspb.Mutation{Key: coldKey(i), Value: []byte{byte(i)}})
	}
	_, err := r.do(&locuspb.Request{Op: &locuspb.Request_Write{Write: write}})
	return err
}

// loseKeys plays a loss from its beginning to the end of the repair.
func (r *run) loseKeys() error {
	c, w := r.c, r.c.W
	voters := r.rangeOf(coldKey(0)).Voters()
	l := &loss{victim: c.node(voters[w.Rand.IntN(len(voters))].Store)}
	for i := 1; i < coldKeys; i++ {
		if i == coldKeys-1 || w.Chance(0.3) {
			l.keys = append(l.keys, coldKey(i))
			l.victim.eng.Lose(append([]byte{'d'}, coldKey(i)...))
		}
	}
	c.checks.loss = l
	c.Stats.LostKeys += uint64(len(l.keys))
	r.probe(l)
	found := func() bool { return l.marked == l.victim.proc && l.reported }
	if err := r.await("the lost keys were not found", 2*checkPeriod, found); err != nil {
		return err
	}
	if w.Chance(0.3) { // the mark is lost
		l.victim.Crash()
		r.start(l.victim)
		if err := r.await("the lost keys were not found again after a restart", 2*checkPeriod, found); err != nil {
			return err
		}
	}
	if r.voters == 3 && w.Chance(0.6) {
		if err := r.leaveLongestLog(l); err != nil {
			return err
		}
	}
	if w.Chance(0.3) {
		if err := r.splitBeforeLostKeys(l); err != nil {
			return err
		}
	}
	l.repair = true
	repaired := func() bool { return len(l.victim.Store.Damaged()) == 0 && r.replicated() && r.caughtUp() }
	if err := r.await("the damaged replica was not replaced", 2*time.Minute, repaired); err != nil {
		return err
	}
	if _, ok := r.rangeOf(l.keys[0]).On(l.victim.ID); ok {
		c.Stats.RepairsInPlace++
	} else {
		c.Stats.RepairsElsewhere++
	}
	if err := r.readLostKeys(l); err != nil {
		return err
	}
	return r.checkReplicas()
}

// await runs the world until a condition holds.
func (r *run) await(failure string, limit time.Duration, holds func() bool) error {
	c, w := r.c, r.c.W
	held := false
	ask := every(w, 50*time.Millisecond, holds)
	w.RunUntil(w.Now()+limit, func() bool {
		held = held || ask()
		return held || c.Violation != nil
	})
	if c.Violation != nil || held {
		return c.Violation
	}
	return fmt.Errorf("%s within %s: %s", failure, limit, r.describe())
}

// rangeOf returns the newest descriptor of the range that has a key.
func (r *run) rangeOf(key []byte) *topology.Descriptor {
	return descriptorOf(r.c.Descriptors(), key)
}

func descriptorOf(all []*topology.Descriptor, key []byte) *topology.Descriptor {
	return all[slices.IndexFunc(all, func(d *topology.Descriptor) bool { return d.Span.Contains(key) })]
}

// leaseholderOf returns a node that has the lease of a range, or nil.
func (r *run) leaseholderOf(id ids.RangeID) *Node {
	for _, n := range r.c.Nodes {
		if n.Up() {
			if i, ok := n.Store.Range(id); ok && i.Leaseholder {
				return n
			}
		}
	}
	return nil
}

// probe asks the victim for a lost key again and again, from the verdict on.
func (r *run) probe(l *loss) {
	c := r.c
	w := r.c.W
	n := l.victim
	w.After(w.Between(time.Millisecond, 100*time.Millisecond), "probe", func() {
		defer r.probe(l)
		if !n.Up() || l.marked != n.proc {
			return
		}
		key := l.keys[w.Rand.IntN(len(l.keys))]
		info, ok := n.Store.Lookup(key)
		if !ok {
			return
		}
		if info.Damaged && info.Leaseholder {
			c.violate(fmt.Errorf("O12: store %s has the lease of range %s with a damaged replica", n.ID, info.Descriptor.ID))
		}
		levels := []locuspb.ConsistencyLevel{locuspb.ConsistencyLevel_LINEARIZABLE, locuspb.ConsistencyLevel_SNAPSHOT, locuspb.ConsistencyLevel_EVENTUAL}
		req := &locuspb.Request{
			RangeId: uint64(info.Descriptor.ID), BoundsEpoch: info.Descriptor.Epoch.Bounds, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}},
			Consistency: &locuspb.Consistency{Level: levels[w.Rand.IntN(len(levels))], Timestamp: uint64(info.Closed)},
		}
		n.Store.Do(req, func(resp *locuspb.Response) {
			if resp.Error == nil && !resp.GetGet().GetFound() {
				c.violate(fmt.Errorf("O12: after the verdict store %s says that %q does not exist (%s)", n.ID, key, req.Consistency.Level))
			}
		})
	})
}

// checkReport returns an error unless a report blames the victim alone, for exactly the lost keys.
func (l *loss) checkReport(report *replicacheck.Report) error {
	if report.Result != locuspb.CheckResult_CHECK_RESULT_DAMAGED || len(report.Versions) != 2 || !slices.Equal(report.Versions[1].Stores, []ids.StoreID{l.victim.ID}) {
		return fmt.Errorf("store %s has lost keys, and the report is %+v", l.victim.ID, report)
	}
	var listed [][]byte
	for _, d := range report.Differences {
		if d[0] == nil || d[1] != nil {
			return fmt.Errorf("the report has %v, which was not lost", d)
		}
		listed = append(listed, d[0].Key)
	}
	if report.Incomplete == "" && !slices.EqualFunc(listed, l.keys, bytes.Equal) {
		return fmt.Errorf("store %s has lost %q, and the report lists %q", l.victim.ID, l.keys, listed)
	}
	l.reported = true
	return nil
}

// leaveLongestLog lets the leaseholder die while the damaged replica has an entry that the third voter lacks. The third
// can't be elected before it has got that entry from the damaged one.
func (r *run) leaveLongestLog(l *loss) error {
	c := r.c
	d := r.rangeOf(l.keys[0])
	var leader, third *Node
	if err := r.await("the range has no leaseholder", time.Minute, func() bool { leader = r.leaseholderOf(d.ID); return leader != nil }); err != nil {
		return err
	}
	for _, v := range d.Voters() {
		if n := c.node(v.Store); n != leader && n != l.victim {
			third = n
		}
	}
	c.Cut(leader.ID, third.ID)
	c.Cut(third.ID, leader.ID)
	put := &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: coldKey(0), Value: []byte("again")}}}
	if _, err := r.do(&locuspb.Request{Op: &locuspb.Request_Write{Write: put}}); err != nil {
		return err
	}
	leader.Crash()
	c.Heal()
	c.Stats.LongestLogs++
	if err := r.await("O12: the range has no leaseholder beside the damaged replica", 30*time.Second, func() bool { return r.leaseholderOf(d.ID) == third }); err != nil {
		return err
	}
	if err := r.readLostKeys(l); err != nil {
		return err
	}
	r.start(leader)
	return c.Violation
}

// splitBeforeLostKeys splits the range so that the lost keys go to a replica which no check has seen.
func (r *run) splitBeforeLostKeys(l *loss) error {
	parent := r.rangeOf(l.keys[0]).ID
	split := &locuspb.SplitAt{Key: l.keys[0], NewRangeId: r.c.nextRange}
	r.c.nextRange++
	return r.await("the range with the damaged replica was not split", time.Minute, func() bool {
		d := r.rangeOf(l.keys[0])
		if n := r.leaseholderOf(d.ID); n != nil && d.ID == parent {
			op := &locuspb.Operator{RangeId: uint64(d.ID), ConfEpoch: d.Epoch.Conf, BoundsEpoch: d.Epoch.Bounds, Step: &locuspb.Operator_Split{Split: split}}
			n.Store.RunOperator(op, func(error) {})
		}
		return d.ID != parent
	})
}

// readLostKeys checks that a client finds the keys that the victim has lost.
func (r *run) readLostKeys(l *loss) error {
	for _, key := range l.keys {
		got, err := r.read(key)
		if err != nil {
			return err
		}
		if !got.GetFound() {
			return fmt.Errorf("O12: after the verdict a client does not find %q", key)
		}
	}
	return nil
}

// toRepair returns a damaged replica of a range that the driver has to replace, or 0.
func (r *run) toRepair(d *topology.Descriptor) ids.ReplicaID {
	l := r.c.checks.loss
	if l == nil || !l.repair || !l.victim.Up() {
		return 0
	}
	rep, ok := d.On(l.victim.ID)
	if i, has := l.victim.Store.Range(d.ID); !ok || !has || i.Replica != rep.ID || !i.Damaged {
		return 0
	}
	return rep.ID
}
