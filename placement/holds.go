package placement

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/placement/internal/holdtable"
)

// Bounds of holds.
const (
	maxHoldTime = time.Hour // from one request: if the holder dies, stores collect no garbage for as long
	// maxHeldAge is the age of a timestamp up to which holds of it can be renewed. Backups take that long at most.
	maxHeldAge  = 24 * time.Hour
	holdIDLen   = 16
	maxOwnerLen = 256
	// noDeadline is the deadline of the positions that the stores keep within their budget of bytes (rule Y4).
	noDeadline = uint64(hlc.Max)
	// sinkLabel is the Owner with which clients hold the position of a sink.
	sinkLabel = "sink"
)

// Hold makes a hold of a timestamp, or renews the one with the request's id. It calls done when every store that the
// driver hears from keeps the timestamp readable (rule C9). If a store may have dropped data as of the timestamp before
// it heard of the hold, the error is *api.TimestampUnavailableError, and there is no hold. A repeated request, while
// stores are still being told of the hold, waits for the same hold. The request's Clock is the caller's time. Deadlines
// go by the highest clock that the driver has heard of.
//
// The driver does not wait for a store that has been silent for Options.SuspectAfter. That store may drop data as of
// the timestamp, and then refuses reads at it. Either its replicas are about to be replaced, or it returns before its
// retention window has passed, and hears of the hold.
func (d *Driver) Hold(req *locuspb.HoldRequest, done func(*locuspb.HoldResponse, error)) {
	d.step(func(c *core) { c.hold(req, done) })
}

// Release ends a hold before its deadline. It succeeds if there is no such hold.
func (d *Driver) Release(req *locuspb.ReleaseRequest, done func(error)) {
	d.step(func(c *core) {
		if err := c.ready(); err != nil {
			c.effect(func() { done(err) })
			return
		}
		id := string(req.Id)
		c.deleteHolds("the hold was released", done, func() ([]string, error) {
			return []string{id}, holdtable.MayChange(c.cat.holds.Get(id), req.Holder)
		})
	})
}

// Holds returns all holds, which the caller must not modify.
func (d *Driver) Holds() (all []*locuspb.Hold, err error) {
	d.step(func(c *core) {
		if err = c.ready(); err == nil {
			all = slices.Clone(c.cat.holds.All())
		}
	})
	return all, err
}

func (d *core) hold(req *locuspb.HoldRequest, done func(*locuspb.HoldResponse, error)) {
	if err := cmp.Or(d.ready(), validateHold(req)); err != nil {
		d.effect(func() { done(nil, err) })
		return
	}
	d.clock = max(d.clock, hlc.Timestamp(req.Clock))
	id := string(req.Id)
	var made *locuspb.Hold
	renewed := false
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, err error) {
			renewed = d.cat.holds.Get(id) != nil && d.unconfirmed[id] == nil
			if made, err = d.holdRecord(req); made != nil {
				m = []*locuspb.Mutation{putMessage(holdKey(id), made)}
			}
			return m, err
		},
		commit: func() {
			if made != nil {
				d.cat.holds.Put(made)
				d.holdsChanged(id)
				d.unconfirmed[id].granted = renewed
			}
			resp := &locuspb.HoldResponse{Deadline: d.cat.holds.Get(id).Deadline, RenewableUntil: uint64(renewableUntil(d.cat.holds.Get(id)))}
			d.unconfirmed[id].await(d, func(err error) {
				if err != nil {
					done(nil, err)
					return
				}
				done(resp, nil)
			})
			d.finishHoldPropagations(d.o.Now())
		},
		done: func(err error) {
			if err != nil {
				done(nil, err)
			}
		},
	})
}

func validateHold(req *locuspb.HoldRequest) error {
	d := time.Duration(req.DurationMs) * time.Millisecond
	switch {
	case len(req.Id) != holdIDLen:
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("a hold id must be %d bytes long, not %d", holdIDLen, len(req.Id))}
	case req.Timestamp == 0:
		return &api.InvalidArgumentError{Reason: "a hold needs a timestamp"}
	case req.DurationMs <= 0:
		return &api.InvalidArgumentError{Reason: "a hold needs a duration"}
	case req.DurationMs > maxHoldTime.Milliseconds():
		return &api.LimitError{What: "duration of a hold in seconds", Limit: int64(maxHoldTime.Seconds()), Got: int64(d.Seconds())}
	case len(req.Owner) > maxOwnerLen:
		return &api.LimitError{What: "length of a hold's owner", Limit: maxOwnerLen, Got: int64(len(req.Owner))}
	case len(req.Name) > maxOwnerLen:
		return &api.LimitError{What: "length of a hold's name", Limit: maxOwnerLen, Got: int64(len(req.Name))}
	case !utf8.ValidString(req.Owner) || !utf8.ValidString(req.Name):
		return &api.InvalidArgumentError{Reason: "the owner or the name of a hold is not UTF-8"}
	}
	return nil
}

// holdRecord is the record that a request makes, or nil if the request repeats one that stores are still being told of.
func (d *core) holdRecord(req *locuspb.HoldRequest) (*locuspb.Hold, error) {
	rec := &locuspb.Hold{
		Id: req.Id, Timestamp: req.Timestamp, Created: uint64(d.clock),
		Owner: req.Owner, Holder: req.Holder.GetOwner(), Name: req.Name, Backup: req.Backup,
	}
	if old := d.cat.holds.Get(string(req.Id)); old != nil {
		if err := holdtable.MayChange(old, req.Holder); err != nil {
			return nil, err
		}
		if old.Timestamp != req.Timestamp {
			return nil, &api.InvalidArgumentError{Reason: "a hold with this id already exists for a different timestamp"}
		}
		if d.unconfirmed[string(req.Id)] != nil {
			return nil, nil
		}
		rec = proto.CloneOf(old)
	} else if err := d.cat.holds.Admit(rec, req.Holder); err != nil {
		return nil, err
	}
	created, last := hlc.Timestamp(rec.Created), renewableUntil(rec)
	if last <= d.clock {
		return nil, &api.LimitError{What: "seconds that a hold can be renewed for", Limit: int64(last.Sub(created).Seconds()), Got: int64(d.clock.Sub(created).Seconds())}
	}
	rec.Deadline = max(rec.Deadline, uint64(min(last, d.clock.AddMillis(req.DurationMs))))
	if rec.Owner == sinkLabel && rec.Name != "" && d.cat.version.at >= version.SafeDefaults {
		rec.Deadline = noDeadline
	}
	return rec, nil
}

// renewableUntil is the last deadline that a hold can have: when its timestamp has the age maxHeldAge or, for an old
// timestamp, maxHoldTime after the hold was made. A timestamp ahead of the clock counts as one of that moment.
func renewableUntil(rec *locuspb.Hold) hlc.Timestamp {
	created := hlc.Timestamp(rec.Created)
	return max(created.Add(maxHoldTime), min(created, hlc.Timestamp(rec.Timestamp)).Add(maxHeldAge))
}

// deleteHolds deletes the holds that choose returns when it is their turn. Callers who wait for them are told why.
func (d *core) deleteHolds(why string, done func(error), choose func() ([]string, error)) {
	var ids []string
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, err error) {
			if ids, err = choose(); err != nil {
				return nil, err
			}
			ids = slices.DeleteFunc(ids, func(id string) bool { return d.cat.holds.Get(id) == nil })
			for _, id := range ids {
				m = append(m, deleteKey(holdKey(id)))
			}
			return m, nil
		},
		commit: func() {
			for _, id := range ids {
				d.cat.holds.Delete(id)
				d.unconfirmed[id].answer(d, &api.InvalidArgumentError{Reason: why})
				delete(d.unconfirmed, id)
				d.holdsChange++
			}
		},
		done: done,
	})
}

// expire deletes the holds whose deadlines have passed. Stores enforce the deadlines themselves.
func (d *core) expire() {
	if len(d.jobs) > 0 || d.writing || len(d.cat.holds.Expired(d.clock)) == 0 {
		return // the queue is busy, and the next tick tries again; or there is nothing to do
	}
	d.deleteHolds("the hold's deadline has passed", nil, func() ([]string, error) { return d.cat.holds.Expired(d.clock), nil })
}

// replaceNamesakes deletes the other holds with the name of one that all stores have confirmed.
//
// Rule C16: A named hold replaces its namesakes only once it is in force.
// The driver deletes the other holds that a user has with the same name after the stores have confirmed the new one, and
// only if that still exists then. It spares those that are not confirmed yet, which replace this one in their turn.
//
// Without it: a watch is restarted, its new hold is refused, and the old one is gone too. Or two holds of one name that
// are confirmed together delete each other.
//
// Tests: TestC16ANamedHoldReplacesItsNamesakes.
func (d *core) replaceNamesakes(id string) {
	d.deleteHolds("the hold was replaced", nil, func() ([]string, error) {
		h := d.cat.holds.Get(id)
		if h == nil {
			return nil, nil
		}
		return slices.DeleteFunc(d.cat.holds.Namesakes(h), func(other string) bool { return d.unconfirmed[other] != nil }), nil
	})
}

// holdsChanged begins the propagation of a changed hold. Stores always get all holds.
func (d *core) holdsChanged(id string) {
	d.holdsChange++
	p := d.unconfirmed[id]
	if p == nil {
		p = &propagation{name: id}
		d.unconfirmed[id] = p
	}
	p.version = d.holdsVersion()
}

// holdsVersion is the version of the holds, which stores report when they enforce them. Its upper half is the number of
// the driver term, so a later driver's versions are higher.
func (d *core) holdsVersion() uint64 { return d.cat.driverTerm<<32 | d.holdsChange }

// addHolds adds the holds to an answer if the store enforces another version. It adds nothing if there are no holds and
// the store enforces none.
func (d *core) addHolds(resp *locuspb.HeartbeatResponse, have uint64) {
	want := d.holdsVersion()
	if len(d.cat.holds.All()) == 0 {
		want = 0
	}
	if have != want {
		resp.Holds = &locuspb.Holds{Version: d.holdsVersion(), Held: d.cat.holds.Frontier()}
	}
}

// holdsAwaited says whether a caller waits for the node to confirm a hold.
func (d *core) holdsAwaited(n *node) bool {
	for _, p := range d.unconfirmed {
		if n.holdsVersion < p.version {
			return true
		}
	}
	return false
}

// finishHoldPropagations ends the propagations of holds that every store has confirmed, and of those that a store heard
// of too late. Stores that have been silent for SuspectAfter are ignored, as in finishPropagations.
func (d *core) finishHoldPropagations(now time.Duration) {
	for _, id := range slices.Sorted(maps.Keys(d.unconfirmed)) {
		p, ts := d.unconfirmed[id], hlc.Timestamp(d.cat.holds.Get(id).Timestamp)
		all := true
		var late error
		for _, s := range d.cl.storeIDs() {
			n := d.cl.nodes[s]
			switch {
			case now-n.heard >= d.o.SuspectAfter:
			case n.holdsVersion < p.version:
				all = false
			case n.readableFrom > ts && late == nil:
				late = &api.TimestampUnavailableError{Timestamp: ts, Oldest: n.readableFrom, Reason: fmt.Sprintf("store %s may have garbage-collected it", s)}
			}
		}
		switch {
		case late != nil && p.granted: // the other stores enforce it until its old or its new deadline
			p.answer(d, late)
			delete(d.unconfirmed, id)
		case late != nil && len(p.waiters) > 0:
			p.answer(d, late)
			d.deleteHolds("the timestamp could not be held", nil, func() ([]string, error) { return []string{id}, nil })
			delete(d.unconfirmed, id)
		case late != nil, all:
			p.answer(d, nil)
			delete(d.unconfirmed, id)
			if late == nil && d.cat.holds.Get(id).GetName() != "" {
				d.replaceNamesakes(id)
			}
		}
	}
}

// holdKey is the key of a hold's record.
func holdKey(id string) []byte { return recordKey(prefixHold + hex.EncodeToString([]byte(id))) }
