package rewind

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/internal/structures/tables"
)

// change is the write that rewinds one key.
type change struct {
	key     []byte
	value   []byte // nil deletes the record
	expires time.Time
	seen    client.Timestamp // of the record in the present snapshot; 0: it had none
	table   *tables.Table    // nil: the record belongs to none

	// stale says that the key has been written since the snapshot, so that the change must not be made. If that write had
	// the same effect, the change counts as made. Otherwise overtaken is set too.
	stale, overtaken bool
	refusal          error
}

// satisfiedBy reports whether an item is what the change would write. Writes cut expiry times to milliseconds.
func (c *change) satisfiedBy(item client.Item) bool {
	return (c.value == nil) == (item.Value == nil) && bytes.Equal(c.value, item.Value) && c.expires.Equal(expiryOf(item))
}

func expiryOf(item client.Item) time.Time {
	if item.Expires == 0 {
		return time.Time{}
	}
	return item.Expires.Time()
}

// progressKeys is the number of keys between two calls of Options.Progress.
const progressKeys = 128

// compare merges the scans of both sides. It passes the changes that can be made to emit, and counts all other keys.
func (r *run) compare(ctx context.Context, emit func(*change) error) error {
	var sides [2]cursor
	for i, s := range []Source{r.then, r.now} {
		next, stop := iter.Pull2(r.scan(ctx, s, r.part(r.span)))
		defer stop()
		sides[i] = cursor{next: next, positionOf: r.position}
	}
	then, now := &sides[0], &sides[1]
	for compared := int64(1); ; compared++ {
		if err := cmp.Or(then.fill(), now.fill()); err != nil {
			return err
		}
		first := then.position
		if first == nil || now.position != nil && bytes.Compare(now.position, first) < 0 {
			first = now.position
		}
		if first == nil {
			return nil
		}
		c, err := r.judge(ctx, then.take(first), now.take(first))
		if c != nil && c.refusal != nil {
			r.count(c)
		} else if c != nil {
			err = emit(c)
		}
		if err != nil {
			return err
		}
		if r.Progress != nil && compared%progressKeys == 0 {
			r.Progress(compared)
		}
	}
}

// cursor is one side of the merge.
type cursor struct {
	next       func() (client.Item, error, bool)
	positionOf func(key []byte) []byte
	item       client.Item
	position   []byte // of item; nil if it was taken, or at the end
}

func (c *cursor) fill() error {
	if c.position != nil {
		return nil
	}
	item, err, ok := c.next()
	if ok && err == nil {
		c.item, c.position = item, c.positionOf(item.Key)
	}
	return err
}

// take returns the record at a position, or the zero Item.
func (c *cursor) take(position []byte) client.Item {
	if !bytes.Equal(c.position, position) {
		return client.Item{}
	}
	c.position = nil
	return c.item
}

// matches applies Options.Where to an old record, which may be absent. Like a job, it skips one on which the condition fails.
func (r *run) matches(then client.Item) bool {
	if r.where == nil || then.Key == nil {
		return r.where == nil
	}
	matches, err := r.where.Match(then.Key, then.Value)
	return matches && err == nil
}

// judge returns the change for the two states of a key, or nil if it needs none.
func (r *run) judge(ctx context.Context, then, now client.Item) (*change, error) {
	c := &change{key: now.Key, seen: now.Timestamp}
	if then.Key != nil {
		c.key = then.Key
	}
	table, selected := r.tableOf(c.key)
	if !selected || !r.span.Contains(c.key) || !r.matches(then) {
		return nil, nil
	}
	expired := then.Expires != 0 && then.Expires <= r.nowAt
	if then.Key != nil && !expired {
		c.value, c.expires = append([]byte{}, then.Value...), expiryOf(then)
	}
	isLock := func(item client.Item) bool { return lockqueue.IsRecord(item.Key, item.Value) }
	skipped := true
	r.mu.Lock()
	switch same := c.satisfiedBy(now); {
	case same && !expired:
		r.report.Unchanged++
	case isLock(then) || isLock(now):
		r.report.Locks.add(c.key)
	case same:
		r.report.Expired.add(c.key)
	case r.OnlyMissing && now.Key != nil:
		r.report.Kept.add(c.key)
	default:
		skipped = false
	}
	r.mu.Unlock()
	if skipped {
		return nil, nil
	}
	c.key = bytes.Clone(c.key)
	var err error
	if table != "" {
		err = r.assignToTable(ctx, c, table)
	} else {
		err = r.refuseIfQueued(ctx, c)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}
