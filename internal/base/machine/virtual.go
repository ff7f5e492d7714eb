package machine

import (
	"context"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/boottime"
)

const (
	// shortestPause is the shortest time without a reading of the clock that counts as a pause.
	shortestPause = time.Second
	// correctionDelay is how long after a pause the wall clock is set right.
	correctionDelay = time.Second
)

// Virtual is like [Skewed], but it acts as a virtual machine of its own, for tests with processes. While the process is
// stopped, as by SIGSTOP, its clocks stand still too. It must not be used after ctx has ended.
func Virtual(ctx context.Context, name string, offset time.Duration) Machine {
	v := &virtual{system: system{offset}, id: IDOf(name), last: boottime.Now()}
	go func() {
		for ctx.Err() == nil {
			time.Sleep(shortestPause / 10)
			v.read()
		}
	}()
	return v
}

type virtual struct {
	system
	id uint64

	mu        sync.Mutex
	last      time.Duration // the latest reading of the real clock
	lost      time.Duration // in all pauses
	lag       time.Duration // of the wall clock
	corrected time.Duration // the real time at which the lag ends
}

// read returns the monotonic clock, and how far the wall clock is behind.
func (v *virtual) read() (monotonic, lag time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := boottime.Now()
	if pause := now - v.last; pause >= shortestPause {
		v.lost += pause
		v.lag += pause
		v.corrected = now + correctionDelay
	}
	if now >= v.corrected {
		v.lag = 0
	}
	v.last = now
	return now - v.lost, v.lag
}

func (v *virtual) ID() uint64 { return v.id }

func (v *virtual) Monotonic() time.Duration {
	monotonic, _ := v.read()
	return monotonic
}

func (v *virtual) Now() time.Time {
	_, lag := v.read()
	return v.system.Now().Add(-lag)
}
