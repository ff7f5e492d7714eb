package rewind

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
)

// The bounds of conflicts.
const maxWaiting, maxWaitingBytes = 4096, 64 << 20

// conflicts has the changes that a unique index has refused. The record that has the values may be rewound too, so they wait
// for the end of the pass.
type conflicts struct {
	byKey      map[string]*change
	most       int // of byKey
	bytes      int
	overflowed bool
}

// postpone reports whether it has added a change to the conflicts.
func (p *pass) postpone(c *change) bool {
	if !errors.As(c.refusal, new(*tables.DuplicateError)) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	w := &p.waiting
	if len(w.byKey) >= w.most || w.bytes >= maxWaitingBytes {
		w.overflowed = true
		return false
	}
	w.byKey[string(c.key)], w.bytes = c, w.bytes+len(c.key)+len(c.value)
	return true
}

func (p *pass) resolveAll(ctx context.Context) error {
	for _, key := range slices.Sorted(maps.Keys(p.waiting.byKey)) {
		if c := p.waiting.byKey[key]; c != nil {
			if err := p.resolve(ctx, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// resolve makes a waiting change after those whose records have its unique values, in a depth-first search. Each group on
// the stack waits for the next one. The changes of a cycle become one group, which is written in one transaction.
func (p *pass) resolve(ctx context.Context, first *change) error {
	for stack := [][]*change{{first}}; len(stack) > 0; {
		top := len(stack) - 1
		err := p.commit(ctx, stack[top], writeTogether)
		if err != nil && !isRefusal(err) && !errors.As(err, new(*client.LimitError)) {
			return err
		}
		var rival *change
		if d, ok := errors.AsType[*tables.DuplicateError](err); ok {
			layout := tables.Spec{Colocated: first.table.Partitioned() && first.key[0] == appfmt.Reserved[0]}
			rival = p.waiting.byKey[string(first.table.Prefix(layout, tuple.MustPack(d.Existing...)))]
		}
		switch i := slices.IndexFunc(stack, func(group []*change) bool { return slices.Contains(group, rival) }); {
		case rival != nil && i < 0:
			stack = append(stack, []*change{rival})
		case rival != nil && i < top:
			stack = append(stack[:i], slices.Concat(stack[i:]...))
		default:
			for _, c := range stack[top] {
				if !c.stale {
					c.refusal = err
				}
				delete(p.waiting.byKey, string(c.key))
				p.count(c)
			}
			stack = stack[:top]
		}
	}
	return nil
}
