package redisdoor

import (
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// cursorTime is how long a cursor is remembered at least, unless its user gets more than maxCursors others meanwhile.
	cursorTime = 10 * time.Minute
	maxCursors = 10_000
)

// cursors remembers where scans go on. A cursor of Redis is a number, which is too short for a key. Each user has a table of
// its own, so that the scans of one user end none of another.
type cursors struct {
	mu     sync.Mutex
	swept  time.Time
	tables map[string]*cursorTable // by the delegation of the only user who may continue
}

type cursorTable struct {
	since      time.Time // when young was begun
	young, old map[uint64]cursor
}

// cursor is the last key that a scan has read, and the id of its keyspace.
type cursor struct {
	keyspace uint32
	after    []byte
}

// add returns a cursor for the keys after one. It is random, so that another node, or this one after a restart, does not
// take it for one of its own. JavaScript knows no larger integers.
func (c *cursors) add(user string, at cursor) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.swept) > cursorTime {
		used := make(map[string]*cursorTable)
		for name, t := range c.tables {
			if time.Since(t.since) <= 2*cursorTime {
				used[name] = t
			}
		}
		c.tables, c.swept = used, time.Now()
	}
	t := c.tables[user]
	if t == nil {
		t = new(cursorTable)
		c.tables[user] = t
	}
	if len(t.young) >= maxCursors || time.Since(t.since) > cursorTime {
		t.old = t.young
		t.young = map[uint64]cursor{}
		t.since = time.Now()
	}
	id := 1 + rand.Uint64N(1<<53-1)
	t.young[id] = at
	return id
}

func (c *cursors) find(user string, id uint64) (at cursor, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.tables[user]; t != nil {
		if at, ok = t.young[id]; !ok {
			at, ok = t.old[id]
		}
	}
	return at, ok
}
