package sweep

import (
	"maps"
	"math/bits"
	"slices"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
)

// scan is what a scan of a range has found so far.
type scan struct {
	began    hlc.Timestamp
	written  uint64        // Index.written when it began
	unlisted hlc.Timestamp // the first expiry that the index has dropped since
	bytes    uint64
	// expiring has the bytes that expire, by their distance from began. Distances are rounded down to distanceBits
	// significant bits, which bounds the map to about a thousand elements.
	expiring map[hlc.Timestamp]uint64
}

const distanceBits = 5

// BeginScan begins a scan. It must read the range only after all writes that were passed to Wrote so far are visible.
// Each record that it reads must be passed to Found or to Set.
func (x *Index) BeginScan(now hlc.Timestamp) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.scan = &scan{began: now, written: x.written, unlisted: hlc.Max, expiring: make(map[hlc.Timestamp]uint64)}
}

// Found accounts for a record that the scan leaves in place. expires is 0 if it has no expiry.
func (x *Index) Found(key []byte, bytes int, expires hlc.Timestamp) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s := x.scan
	if s == nil {
		return
	}
	s.bytes += uint64(bytes)
	if expires == 0 {
		return
	}
	distance := expires - min(expires, s.began)
	shift := max(0, bits.Len64(uint64(distance))-distanceBits)
	s.expiring[distance>>shift<<shift] += uint64(bytes)
	if expires >= s.unlisted {
		return // the budget had no room for an earlier one
	}
	if _, ok := ordered.AsMap(&x.byKey).Get(string(key)); !ok { // otherwise the index may know a later write than the scan
		x.set(string(key), expires)
	}
}

// EndScan ends a scan that has read the whole range. A scan that fails needs no end.
func (x *Index) EndScan() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if s := x.scan; s != nil {
		x.unlisted = s.unlisted
		x.quarter = s.quarter()
		x.written = x.written - s.written
		x.scan = nil
	}
}

// quarter returns about when a quarter of the bytes will have expired.
func (s *scan) quarter() hlc.Timestamp {
	var sum uint64
	for _, distance := range slices.Sorted(maps.Keys(s.expiring)) {
		if sum += s.expiring[distance]; sum >= s.bytes/4 {
			return s.began + distance
		}
	}
	return hlc.Max
}
