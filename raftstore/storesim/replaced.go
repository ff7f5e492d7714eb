package storesim

import (
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/clientcore"
)

// replacement is the record that a write reported as replaced.
type replacement struct {
	by  *keyWrite
	was hlc.Timestamp // of the replaced record; 0: there was none
}

// replaced records what an acknowledged write reported as replaced. Only a write that asked for it gets a report.
func (l *ledger) replaced(w *keyWrite, d clientcore.Done) {
	told := d.Response.GetWrite().GetReplaced()
	switch known := d.Response.GetWrite() != nil && d.Response.GetWrite().Replaced != nil; {
	case known != w.asks:
		l.breaks("the write of %q to %s asks what it replaces: %v, and is told: %v", w.value, w.key, w.asks, known)
	case known:
		l.replacements = append(l.replacements, replacement{w, hlc.Timestamp(told)})
	}
}

// checkReplacement compares the record that a write reported as replaced with the writes before it. Only a write with
// unknown outcome, which may have taken effect in between, explains a difference.
func (l *ledger) checkReplacement(r *replacement) {
	var last *keyWrite // the newest acknowledged write before it
	removal := false   // a write with unknown outcome may have removed the record, or have expired
	put := false       // a put with unknown outcome may have the reported timestamp
	for _, w := range l.writes[r.by.key] {
		switch {
		case w == r.by:
		case w.end == 0:
			removal = removal || w.deleted || w.ttl != 0
			put = put || !w.deleted && (w.at.ts == 0 || w.at.ts == r.was)
		case w.at.less(r.by.at) && (last == nil || last.at.less(w.at)):
			last = w
		}
	}
	lives := last != nil && !last.deleted && last.expires() > r.by.at.ts
	switch {
	case r.was >= r.by.at.ts:
		l.breaks("A8: %q, written to %s at %s, says that it replaced a record of %s", r.by.value, r.by.key, r.by.at.ts, r.was)
	case r.was == 0:
		if lives && !removal {
			l.breaks("A8: %q, written to %s at %s, says that it replaced nothing, but %q was there since %s", r.by.value, r.by.key, r.by.at.ts, last.value, last.at.ts)
		}
	case lives && r.was == last.at.ts:
	case !put || last != nil && r.was < last.at.ts:
		l.breaks("A8: %q, written to %s at %s, says that it replaced a record of %s, which was not there", r.by.value, r.by.key, r.by.at.ts, r.was)
	}
}
