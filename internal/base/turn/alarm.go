package turn

import (
	"sync/atomic"
	"time"
)

// Limit is how long a goroutine may neglect its own task for work that it has taken on.
const Limit = 2 * time.Millisecond

// Alarm limits such work. Setting a timer wakes a thread, so all work that begins within Limit shares one timer, and the
// alarm may ring early for any of it.
type Alarm struct {
	// Ring relieves the goroutine, if there is one. It is called on a goroutine of its own.
	Ring func()
	set  atomic.Bool
}

// Set makes sure that a call of Ring begins within Limit.
func (a *Alarm) Set() {
	if a.set.Swap(true) {
		return
	}
	time.AfterFunc(Limit, func() {
		a.set.Store(false)
		a.Ring()
	})
}
