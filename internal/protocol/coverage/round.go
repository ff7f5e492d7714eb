package coverage

import (
	"bytes"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// CommitWithin is how far the commit of a transaction may be above its locks (rule T1).
const CommitWithin = time.Second

// Round collects the answers of stores to requests that were all sent after it began. It is not safe for concurrent use.
type Round struct {
	// Index has the reports that the requests name as known. The round replaces it when a report changes.
	Index *Index
	// Clock is the highest of the answers. It is fresh outside the gaps.
	Clock hlc.Timestamp
	heard []ids.StoreID
}

// Add adds the answer to a request to a store, which is nil if the request has failed.
func (r *Round) Add(store ids.StoreID, resp *locuspb.StoreClockResponse) {
	known := r.Index.Known(store)
	if resp.GetStoreId() != uint64(store) { // another node may have taken its address
		if known != nil {
			r.Index = r.Index.with(store, nil)
		}
		return
	}
	if !bytes.Equal(resp.Digest, known) {
		r.Index = r.Index.with(store, &Report{Coverage: resp.Coverage, Digest: resp.Digest})
	}
	r.Clock, r.heard = max(r.Clock, hlc.Timestamp(resp.Clock)), append(r.heard, store)
}

// Covers reports whether the answers so far cover some spans. It may return false although Gaps would find none, because
// it takes no time for each range.
func (r *Round) Covers(wanted []keys.Span) bool {
	x := r.Index
	x.once.Do(x.build)
	return !slices.ContainsFunc(x.quorums, r.lacks) && len(subtract(wanted, x.covered)) == 0
}

// Gaps returns the parts of some spans that the answers do not cover.
func (r *Round) Gaps(wanted []keys.Span) []keys.Span {
	if r.Covers(wanted) {
		return nil
	}
	return subtract(wanted, union(slices.DeleteFunc(slices.Clone(r.Index.quorums), r.lacks)))
}

// lacks reports whether too few stores of a quorum have answered.
func (r *Round) lacks(q *quorum) bool {
	n := 0
	for _, store := range q.stores {
		if slices.Contains(r.heard, store) {
			n++
		}
	}
	return n < q.enough
}
