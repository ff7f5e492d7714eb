package admincmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
)

// locksJSON has the locks and the undelivered writes of a range, in --output json.
type locksJSON struct {
	Store            client.StoreID `json:"store"`
	Locks            []partJSON     `json:"locks"`
	LockCount        uint64         `json:"lock_count"`
	Undelivered      []partJSON     `json:"undelivered"`
	UndeliveredCount uint64         `json:"undelivered_count"`
}

type partJSON struct {
	Transaction string          `json:"transaction"`
	Age         float64         `json:"age_seconds"`
	Anchor      lockedKeyJSON   `json:"anchor"`
	AnchorRange client.RangeID  `json:"anchor_range"`
	Range       client.RangeID  `json:"range"`
	Keys        []lockedKeyJSON `json:"keys"`
	KeyCount    uint64          `json:"key_count"`
}

type lockedKeyJSON struct {
	Keyspace string  `json:"keyspace"`
	Key      string  `json:"key"`
	End      *string `json:"end,omitempty"` // of a span; empty: the end of the keyspace
	Shared   bool    `json:"shared,omitempty"`
}

func toLocksJSON(env *cli.Env, l *client.RangeLocks) *locksJSON {
	if l == nil {
		return nil
	}
	return &locksJSON{l.Store, toPartsJSON(env, l.Locks), l.LockCount, toPartsJSON(env, l.Undelivered), l.UndeliveredCount}
}

func toPartsJSON(env *cli.Env, parts []client.TransactionPart) []partJSON {
	key := func(k client.TransactionKey) lockedKeyJSON {
		j := lockedKeyJSON{Keyspace: k.Keyspace, Key: env.Keys().Text(k.Key), Shared: k.Shared}
		if k.Span {
			j.End = new(env.Keys().Text(k.End))
		}
		return j
	}
	out := []partJSON{}
	for _, p := range parts {
		j := partJSON{p.Transaction, p.Age.Seconds(), key(p.Anchor), p.AnchorRange, p.Range, lists.Map(p.Keys, key), p.KeyCount}
		out = append(out, j)
	}
	return out
}

// locksText returns the lines of "range explain" about transactions; none if the leaseholder knows of no unfinished one.
func locksText(env *cli.Env, e client.RangeExplanation) string {
	l := e.Locks
	if l == nil {
		return "locks    not known: no replica has told them\n"
	}
	var locks, writes []string
	for _, p := range l.Locks {
		locks = append(locks, fmt.Sprintf("%s: held for %s; anchor %s in %s", partKeys(env, p), output.Duration(p.Age), lockedKey(env, p.Anchor), rangeName(p.AnchorRange)))
	}
	for _, p := range l.Undelivered {
		writes = append(writes, fmt.Sprintf("%s: committed %s ago, not delivered to %s; anchor %s",
			cmp.Or(partKeys(env, p), "the end of a shared lock"), output.Duration(p.Age), rangeName(p.Range), lockedKey(env, p.Anchor)))
	}
	text := headedLines("locks", locks, l.LockCount) + headedLines("writes", writes, l.UndeliveredCount)
	if text != "" && l.Store != e.Range.Leaseholder {
		text += fmt.Sprintf("         according to s%d, which does not lead the range and may lag\n", l.Store)
	}
	return text
}

// headedLines returns the first lines of a list with count items, behind a heading.
func headedLines(heading string, lines []string, count uint64) (text string) {
	if shown := uint64(len(lines)); count > shown {
		lines = append(lines, fmt.Sprintf("and %s younger ones", output.Count(count-shown)))
	}
	for _, line := range lines {
		text += fmt.Sprintf("%-8s %s\n", heading, line)
		heading = ""
	}
	return text
}

func partKeys(env *cli.Env, p client.TransactionPart) string {
	names := lists.Map(p.Keys, func(k client.TransactionKey) string { return lockedKey(env, k) })
	text := strings.Join(names, ", ")
	if shown := uint64(len(p.Keys)); p.KeyCount > shown {
		text += fmt.Sprintf(" and %s more", output.Count(p.KeyCount-shown))
	}
	return text
}

func lockedKey(env *cli.Env, k client.TransactionKey) string {
	text := env.Keys().Text(k.Key)
	if k.Span {
		text = fmt.Sprintf("from %s to %s", cmp.Or(text, "the beginning"), cmp.Or(env.Keys().Text(k.End), "the end"))
	}
	text += " of " + cmp.Or(k.Keyspace, "an unknown keyspace")
	if k.Shared {
		text += " (shared)"
	}
	return text
}

func rangeName(id client.RangeID) string {
	if id == 0 {
		return "a range that is not known"
	}
	return fmt.Sprint("range ", id)
}
