package client

import (
	"bytes"
	"errors"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/message"
)

const (
	// maxCommandBytes bounds the keys and values of a command with several writes.
	maxCommandBytes = 256 << 10
	// If none of a command's extra mutations is written, the writer sends ungroupedFactor times as many writes, up to
	// maxUngrouped, in commands of their own. So only a few percent of the records are sent twice if the nodes are of
	// an earlier release, or if most conditions fail.
	ungroupedFactor = 32
	maxUngrouped    = 64 << 10
)

// bulkCommand is a group of writes to one range, sorted by key, and the completer of their operation. The first is sent
// as an ordinary write, and the others as its extra mutations. A node may skip any of those, and each write that it skips
// is sent again in a command of its own (rule B7). That covers splits, locks, failed conditions and older nodes alike.
type bulkCommand struct {
	writes []*bulkWrite
	bytes  int
	span   keys.Span // of the range, according to the route cache
}

// bulkClass has the options that the writes of a command have in common. Deletions are kept apart from puts,
// because a full disk refuses only the latter.
type bulkClass struct{ ifAbsent, presumedNew, delete bool }

// groupWrites sorts writes, whose keys are distinct, and groups them into commands.
func groupWrites(writes []*bulkWrite, rangeOf func(key []byte) (keys.Span, bool)) (commands []*bulkCommand) {
	slices.SortFunc(writes, func(a, b *bulkWrite) int { return bytes.Compare(a.mutation.Key, b.mutation.Key) })
	open := make(map[bulkClass]*bulkCommand)
	for _, b := range writes {
		class := bulkClass{ifAbsentOnly(b), b.write().PresumedNew, b.mutation.Delete}
		groupable := !b.skipped && (class.ifAbsent || unconditional(b))
		if c := open[class]; groupable && c != nil && c.fits(b) {
			c.writes, c.bytes = append(c.writes, b), c.bytes+b.size
			continue
		}
		c := &bulkCommand{writes: []*bulkWrite{b}, bytes: b.size}
		commands = append(commands, c)
		if !groupable {
			continue
		}
		if span, ok := rangeOf(b.mutation.Key); ok {
			c.span, open[class] = span, c
		}
	}
	return commands
}

// separateWrites makes one command for each write.
func separateWrites(writes []*bulkWrite) []*bulkCommand {
	commands := make([]*bulkCommand, len(writes))
	for i := range writes {
		commands[i] = &bulkCommand{writes: writes[i : i+1]}
	}
	return commands
}

func (c *bulkCommand) fits(b *bulkWrite) bool {
	return len(c.writes) <= message.MaxExtra && c.bytes+b.size <= maxCommandBytes && c.span.Contains(b.mutation.Key)
}

func (c *bulkCommand) request() *locuspb.Request {
	first, extra := c.writes[0], c.writes[1:]
	if len(extra) == 0 {
		return first.req
	}
	own := first.write()
	w := &locuspb.WriteRequest{
		Mutations: own.Mutations, Conditions: own.Conditions, TellReplaced: own.TellReplaced, PresumedNew: own.PresumedNew,
		Extra: make([]*locuspb.Mutation, len(extra)), ExtraIfAbsent: ifAbsentOnly(first),
	}
	for i, b := range extra {
		w.Extra[i] = b.mutation
	}
	return &locuspb.Request{Bulk: true, Op: &locuspb.Request_Write{Write: w}}
}

var _ interface {
	transport.Completer
	transport.OverloadObserver
} = (*bulkCommand)(nil)

func (c *bulkCommand) Complete(d clientcore.Done) {
	first, extra := c.writes[0], c.writes[1:]
	w, resp := first.w, d.Response.GetWrite()
	if d.Err != nil && !errors.As(d.Err, new(*api.ConditionError)) {
		w.finishAll(c.writes, d.Err) // if the outcome is ambiguous, it is so for all of them
		return
	}
	var replaced *uint64
	if resp != nil {
		replaced = resp.Replaced
	}
	w.finished(first, d, replaced)
	var skipped []*bulkWrite
	for i, b := range extra {
		if written, replaced := message.ExtraResult(resp, i); written {
			w.finished(b, d, replaced)
		} else {
			b.skipped, skipped = true, append(skipped, b)
		}
	}
	if len(extra) > 0 && len(skipped) == len(extra) {
		w.mu.Lock()
		w.mu.ungrouped = min(w.mu.ungrouped+ungroupedFactor*len(extra), maxUngrouped)
		w.mu.Unlock()
	}
	w.submit(skipped)
}

func (c *bulkCommand) Overloaded() {
	first := c.writes[0]
	first.w.mu.Lock()
	defer first.w.mu.Unlock()
	first.w.mu.window.overloaded(first.number, first.w.mu.accepted)
}
