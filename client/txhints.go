package client

import (
	"hash/maphash"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
)

// txHints is what a DB has learned from earlier transactions, so that the first run of the next one asks for the right
// reservations and anchor. The arrays are direct-mapped caches. A wrong or lost hint costs only a wait or a retry.
type txHints struct {
	// readers has the sites whose keys were not written by the last run that read there. Their reservations are shared.
	readers [hintSlots]atomic.Uint64
	// queues has the start keys of spans in which transactions that scan and write have conflicted lately.
	queues [hintSlots]atomic.Pointer[queueHint]
	writes writeCounts
}

type queueHint struct {
	hash  uint64
	until clientcore.Instant
}

const (
	hintSlots = 2048
	// queueHintFor is how long a span counts as a queue after the last conflict or wait.
	queueHintFor = 10 * time.Second
)

var hintSeed = maphash.MakeSeed()

// site is a hash that identifies a read in the program. The function of the transaction would not do, because programs
// often pass the same wrapper for all their transactions.
type site uint64

// siteRead is the read of a global key at a site.
type siteRead struct {
	site site
	key  []byte
}

// callSite returns the site of its caller. All WebAssembly procedures have the same Go stack, so it includes their name.
func callSite(procedure string) site {
	var stack [12]uintptr
	runtime.Callers(3, stack[:])
	return site(maphash.Comparable(hintSeed, stack) ^ maphash.String(hintSeed, procedure))
}

// in narrows a site to the keyspace of a global key, because one GetMany may read several for different purposes.
func (s site) in(key []byte) site {
	id, _ := keys.KeyspaceOf(key)
	return s + site(id)
}

func (h *txHints) onlyReads(s site) bool { return h.readers[s%hintSlots].Load() == uint64(s) }

// learn records at which sites a run has read keys that it then wrote.
func (h *txHints) learn(reads []siteRead, written map[string]*locuspb.Mutation) {
	writes := make(map[site]bool)
	for _, r := range reads {
		writes[r.site] = writes[r.site] || written[string(r.key)] != nil
	}
	for s, wrote := range writes {
		slot := &h.readers[s%hintSlots]
		switch {
		case wrote && h.onlyReads(s):
			slot.Store(0)
		case !wrote && !h.onlyReads(s):
			slot.Store(uint64(s))
		}
	}
}

func (h *txHints) markQueue(start []byte, now clientcore.Instant) {
	hash := maphash.Bytes(hintSeed, start)
	h.queues[hash%hintSlots].Store(&queueHint{hash, now + queueHintFor})
}

func (h *txHints) isQueue(start []byte, now clientcore.Instant) bool {
	hash := maphash.Bytes(hintSeed, start)
	q := h.queues[hash%hintSlots].Load()
	return q != nil && q.hash == hash && now < q.until
}
