package storesim

import (
	"fmt"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/outcomes"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// crowd is a visitor that stands for many HTTP clients of one key. It sends several increments at once, each under an
// idempotency key with a deadline, so that their outcomes share bundles. It repeats them under new session numbers,
// also after their deadlines. Each must take effect once, and always return the same sum (rules B9 and B10).
type crowd struct {
	*visitor
	// until is the earliest of the deadlines, which lie within a few seconds. rounds is the number of rounds left.
	until  time.Time
	rounds int
	orders []*order
}

// order is one increment of a crowd.
type order struct {
	key *locuspb.Idempotency
	sum uint64 // 0 until a copy has succeeded
}

func (r *run) addCrowd() {
	w := r.c.W
	until := epoch.Add(w.Now() + w.Between(2*time.Second, 30*time.Second))
	c := &crowd{visitor: r.newVisitor(0), until: until, rounds: 3 + w.Rand.IntN(8)}
	c.round()
}

// round sends some new increments, and repeats some old ones.
func (c *crowd) round() {
	w := c.r.c.W
	for _, o := range c.orders {
		if w.Chance(0.3) {
			c.send(o)
		}
	}

	for range w.Rand.IntN(6) {
		id := idempotency.Sum(fmt.Append(nil, len(c.orders)))
		until := c.until.Add(w.Between(0, 2*time.Second))
		o := &order{key: &locuspb.Idempotency{Id: id, Request: id, UntilMs: until.UnixMilli()}}
		c.orders = append(c.orders, o)
		c.unknown++
		c.send(o)
	}

	c.rounds--
	if c.rounds > 0 {
		c.later(w.Between(0, 3*time.Second), "orders more", c.round)
	} else {
		c.later(2*time.Second, "disperses", c.end)
	}
}

func (c *crowd) send(o *order) {
	req := c.increment()
	req.Idempotency = o.key
	c.submit(req, 5*time.Second, nil, func(d clientcore.Done) {
		if d.Err != nil {
			return
		}

		switch sum := Counter(d.Response.GetCall().GetResult()); o.sum {
		case 0:
			o.sum = sum
			c.done++
			c.unknown--
		case sum:
			c.r.c.Stats.Repeated++
		default:
			c.r.c.violate(fmt.Errorf("B10: an increment of visitor %d came to %d, and then to %d", c.id, o.sum, sum))
		}
	})
}

// isBundle reports whether a write stores a bundle of outcomes.
func isBundle(op engine.Op) bool {
	if op.Key[0] != storefmt.PrefixRecord || op.Delete {
		return false
	}
	rec, err := keyrecord.Decode(op.Key[1:], op.Value)
	return err == nil && outcomes.IsBundle(rec)
}
