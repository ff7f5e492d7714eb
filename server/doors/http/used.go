package httpdoor

import (
	"encoding/binary"
	"hash/maphash"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
)

const (
	// usedTime is how long the cluster returns the first result of a request id.
	usedTime = time.Hour
	// maxUsed is how many ids each of the two tables of usedIDs has. Both take about 15 MB when they are full.
	maxUsed = 100_000
)

var errReused = &problem{http.StatusUnprocessableEntity, "request_id_reused", "the Idempotency-Key belongs to another write, and nothing was done: each write needs its own id"}

// usedIDs remembers which write an id belongs to. The cluster returns the result of the first write for an id, whatever
// the second one is, so the client would take the second one for done.
//
// An id is remembered for at least usedTime, unless more than maxUsed others come meanwhile.
type usedIDs struct {
	limit int // maxUsed
	seed  maphash.Seed
	mu    struct {
		sync.Mutex
		since      time.Time // when young was begun
		young, old map[client.RequestID]use
	}
}

// use is the write that an id belongs to.
type use struct {
	sum  uint64
	user string // empty: permissions were off
}

func newUsedIDs(limit int) *usedIDs { return &usedIDs{limit: limit, seed: maphash.MakeSeed()} }

// claim notes that an id belongs to a write, which its parts describe. It returns errReused if the id belongs to another
// write or user. The caller calls done with the result of the write: the id becomes free again if the cluster keeps none for it, or
// one of another write (errReused).
func (u *usedIDs) claim(id client.RequestID, user string, write [][]byte) (done func(error), err error) {
	sum := u.sum(write)
	u.mu.Lock()
	defer u.mu.Unlock()
	if known, found := u.find(id); found {
		if known.sum != sum || known.user != user && known.user != "" && user != "" {
			return nil, errReused
		}
		return func(error) {}, nil
	}
	if len(u.mu.young) >= u.limit || time.Since(u.mu.since) > usedTime {
		u.mu.old = u.mu.young
		u.mu.young = map[client.RequestID]use{}
		u.mu.since = time.Now()
	}
	u.mu.young[id] = use{sum, user}
	return func(err error) {
		if err != nil && (err == errReused || slices.Contains(unkept, problemOf(err).status)) {
			u.mu.Lock()
			defer u.mu.Unlock()
			delete(u.mu.young, id)
			delete(u.mu.old, id)
		}
	}, nil
}

// unkept are the statuses of writes that were refused before the cluster looked at their id.
var unkept = []int{
	http.StatusBadRequest, http.StatusForbidden, http.StatusNotFound, http.StatusRequestEntityTooLarge,
	http.StatusUnauthorized, http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusInsufficientStorage,
}

// find looks up an id. REQUIRES: u.mu is locked.
func (u *usedIDs) find(id client.RequestID) (known use, found bool) {
	if known, found = u.mu.young[id]; !found {
		known, found = u.mu.old[id]
	}
	return known, found
}

// sum is a hash of the parts of a write, with their lengths.
func (u *usedIDs) sum(write [][]byte) uint64 {
	var h maphash.Hash
	h.SetSeed(u.seed)
	for _, part := range write {
		_, _ = h.Write(binary.AppendUvarint(nil, uint64(len(part)))) // never fails
		_, _ = h.Write(part)
	}
	return h.Sum64()
}
