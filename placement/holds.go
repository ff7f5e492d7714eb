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
)

// Bounds of holds.
const (
	maxHolds    = 1024
	maxHoldTime = time.Hour // from one request: if the holder dies, stores collect no garbage for as long
	// maxHeldAge is the age of a timestamp up to which holds of it can be renewed. Backups take that long at most.
	maxHeldAge  = 24 * time.Hour
	holdIDLen   = 16
	maxOwnerLen = 256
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
		c.releaseHold(string(req.Id), &api.InvalidArgumentError{Reason: "the hold was released"}, done)
	})
}

func (d *core) hold(req *locuspb.HoldRequest, done func(*locuspb.HoldResponse, error)) {
	err := d.ready()
	if err == nil {
		err = validateHold(req)
	}
	if err != nil {
		d.effect(func() { done(nil, err) })
		return
	}
	d.clock = max(d.clock, hlc.Timestamp(req.Clock))
	id := string(req.Id)
	var made *locuspb.Hold
	renewed := false
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, err error) {
			renewed = d.cat.holds[id] != nil && d.unconfirmed[id] == nil
			if made, err = d.holdRecord(req); made != nil {
				m = []*locuspb.Mutation{putMessage(holdKey(id), made)}
			}
			return m, err
		},
		commit: func() {
			if made != nil {
				d.cat.holds[id] = made
				d.holdsChanged(id)
				d.unconfirmed[id].granted = renewed
			}
			resp := &locuspb.HoldResponse{Deadline: d.cat.holds[id].Deadline, RenewableUntil: uint64(renewableUntil(d.cat.holds[id]))}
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
	case !utf8.ValidString(req.Owner):
		return &api.InvalidArgumentError{Reason: "the owner of a hold is not UTF-8"}
	}
	return nil
}

// holdRecord is the record that a request makes, or nil if the request repeats one that stores are still being told of.
func (d *core) holdRecord(req *locuspb.HoldRequest) (*locuspb.Hold, error) {
	rec := &locuspb.Hold{Id: req.Id, Timestamp: req.Timestamp, Created: uint64(d.clock), Owner: req.Owner}
	if old := d.cat.holds[string(req.Id)]; old != nil {
		if old.Timestamp != req.Timestamp {
			return nil, &api.InvalidArgumentError{Reason: "a hold with this id already exists for a different timestamp"}
		}
		if d.unconfirmed[string(req.Id)] != nil {
			return nil, nil
		}
		rec = proto.CloneOf(old)
	} else if len(d.cat.holds) >= maxHolds {
		return nil, &api.LimitError{What: "number of holds", Limit: maxHolds, Got: maxHolds + 1}
	}
	created, last := hlc.Timestamp(rec.Created), renewableUntil(rec)
	if last <= d.clock {
		return nil, &api.LimitError{What: "seconds that a hold can be renewed for", Limit: int64(last.Sub(created).Seconds()), Got: int64(d.clock.Sub(created).Seconds())}
	}
	rec.Deadline = max(rec.Deadline, uint64(min(last, d.clock.AddMillis(req.DurationMs))))
	return rec, nil
}

// renewableUntil is the last deadline that a hold can have: when its timestamp has the age maxHeldAge or, for an old
// timestamp, maxHoldTime after the hold was made. A timestamp ahead of the clock counts as one of that moment.
func renewableUntil(rec *locuspb.Hold) hlc.Timestamp {
	created := hlc.Timestamp(rec.Created)
	return max(created.Add(maxHoldTime), min(created, hlc.Timestamp(rec.Timestamp)).Add(maxHeldAge))
}

// releaseHold deletes a hold. Callers who wait for the hold get the given error.
func (d *core) releaseHold(id string, why error, done func(error)) {
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			if d.cat.holds[id] == nil {
				return nil, nil
			}
			return []*locuspb.Mutation{deleteKey(holdKey(id))}, nil
		},
		commit: func() { d.forgetHold(id, why) },
		done:   done,
	})
}

func (d *core) forgetHold(id string, why error) {
	if d.cat.holds[id] == nil {
		return
	}
	delete(d.cat.holds, id)
	d.unconfirmed[id].answer(d, why)
	delete(d.unconfirmed, id)
	d.holdsChange++
}

// expire deletes the holds whose deadlines have passed. Stores enforce the deadlines themselves.
func (d *core) expire() {
	if len(d.cat.holds) == 0 || len(d.jobs) > 0 || d.writing {
		return // nothing to do, or the queue is busy: the next tick tries again
	}
	var past []string
	for id, rec := range d.cat.holds {
		if hlc.Timestamp(rec.Deadline) <= d.clock {
			past = append(past, id)
		}
	}
	if len(past) == 0 {
		return
	}
	slices.Sort(past)
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, err error) {
			for _, id := range past {
				m = append(m, deleteKey(holdKey(id)))
			}
			return m, nil
		},
		commit: func() {
			for _, id := range past {
				d.forgetHold(id, &api.InvalidArgumentError{Reason: "the hold's deadline has passed"})
			}
		},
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
	if len(d.cat.holds) == 0 {
		want = 0
	}
	if have != want {
		resp.Holds = &locuspb.Holds{Version: d.holdsVersion(), Held: frontier(d.cat.holds)}
	}
}

// frontier is what stores need to know of the holds, by timestamp. Keeping a timestamp readable keeps all later ones
// readable, so a later timestamp matters only if its deadline is later than those of all earlier ones.
func frontier(holds map[string]*locuspb.Hold) (out []*locuspb.Held) {
	byTime := slices.SortedFunc(maps.Values(holds), func(a, b *locuspb.Hold) int {
		return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), cmp.Compare(b.Deadline, a.Deadline))
	})
	var last uint64
	for _, h := range byTime {
		if h.Deadline > last {
			out = append(out, &locuspb.Held{Timestamp: h.Timestamp, Deadline: h.Deadline})
			last = h.Deadline
		}
	}
	return out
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
		p, ts := d.unconfirmed[id], hlc.Timestamp(d.cat.holds[id].Timestamp)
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
			d.releaseHold(id, late, nil)
			delete(d.unconfirmed, id)
		case late != nil, all:
			p.answer(d, nil)
			delete(d.unconfirmed, id)
		}
	}
}

// holdKey is the key of a hold's record.
func holdKey(id string) []byte { return recordKey(prefixHold + hex.EncodeToString([]byte(id))) }
