package ophistory

import (
	"fmt"
	"sync"
)

// Relay judges reads of several keys as linearizable, while these are written like the legs of a relay race. Each key has
// a writer of its own, which sets it to the number of the lap once the write of the key before it has been acknowledged.
// The writers share no timestamps, so only real time orders their writes. The zero value is a race that has not begun.
type Relay struct {
	mu   sync.Mutex
	legs uint64
}

// Legs returns the number of writes that were acknowledged or read so far.
func (r *Relay) Legs() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.legs
}

// Reached notes that a number of writes have taken effect.
func (r *Relay) Reached(legs uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.legs = max(r.legs, legs)
}

// Judge checks the laps that a read has found in the keys, in the order of the race. before is what Legs returned before
// the read began.
func (r *Relay) Judge(laps []uint64, before uint64) error {
	var legs uint64
	for i, lap := range laps {
		overtakes := i > 0 && lap > laps[i-1]
		if overtakes || lap+1 < laps[0] {
			return fmt.Errorf("it shows the laps %v, which has a write without one that was acknowledged earlier", laps)
		}
		legs += lap
	}
	if legs < before {
		return fmt.Errorf("it shows the laps %v, but %d writes were known before it began", laps, before)
	}
	r.Reached(legs)
	return nil
}
