package reserve

import "time"

const (
	// BriefLife is how long the brief reservations of a table may keep writers waiting without a break. A validated scan
	// needs up to four round trips in that time.
	BriefLife = MaxWriterWait
	// MaxBrief bounds the reservations of spans in a table, and the brief ones of a key, because each write visits them.
	MaxBrief = 256
)

// cycle gives writers at least half of a table's time, whatever readers ask for (rule C25).
//
//	open --a writer is stopped--> blocking --the holders have ended, or BriefLife--> resting --for as long--> open
//
// While it is blocking, only readers that hold other reservations can join, since the holders may be waiting for
// those. The others wait, and begin together after the rest.
type cycle struct {
	holders  int // the brief reservations that are granted
	blocking bool
	// since is when it began to block.
	since, restUntil time.Duration
}

// block notes that a brief reservation has stopped a writer.
func (c *cycle) block(now time.Duration) {
	if !c.blocking {
		c.blocking, c.since = true, now
	}
}

func (c *cycle) admits(r *Request, now time.Duration) bool {
	return now >= c.restUntil && (!c.blocking || r.Holding)
}

// hasRoomForBrief reports whether MaxBrief allows another brief request for a key.
func (t *Table) hasRoomForBrief(key []byte, r *Request) bool {
	if q := t.queueOf(key); q != nil && len(q.brief) >= MaxBrief {
		return false
	}
	return r.End == "" || len(t.spans) < MaxBrief
}

// advanceCycle begins the rest when it is due. It returns when it has to be called again, which is by latest.
func (t *Table) advanceCycle(latest time.Duration) time.Duration {
	c := &t.cycle
	blocked := min(t.now-c.since, BriefLife)
	if c.blocking && blocked == BriefLife {
		t.loseIf(func(r *Request) bool { return r.Brief && r.read })
	}
	if c.blocking && c.holders == 0 {
		c.blocking, c.restUntil = false, c.since+2*blocked
	}

	switch {
	case c.blocking:
		return min(latest, c.since+BriefLife)
	case t.now < c.restUntil:
		return min(latest, c.restUntil)
	}
	return latest
}

// serveBrief grants the brief reservations of a key, if the cycle allows it.
func (t *Table) serveBrief(q *queue, settled Settled) {
	for _, r := range q.brief {
		if !r.read && t.cycle.admits(r, t.now) && settled(q.key, true) {
			t.cycle.holders++
			t.grant(r)
		}
	}
}
