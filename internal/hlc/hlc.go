package hlc

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/invariant"
)

// Timestamp is a hybrid logical time: 48 bits of milliseconds since the Unix epoch, then 16 bits of
// counter. Comparing two as integers compares them as times. 0 means "none".
type Timestamp uint64

// Max is the highest timestamp, in the year 10889. Arithmetic stops there and at 0; it never wraps.
const Max Timestamp = math.MaxUint64

// counterBits is the width of the logical part.
const counterBits = 16

// maxMillis is the highest physical part.
const maxMillis = 1<<(64-counterBits) - 1

// Make builds a timestamp from milliseconds and a counter. A counter past 16 bits carries into the
// milliseconds: it never wraps. Milliseconds before the epoch count as the epoch.
func Make(ms int64, counter uint32) Timestamp {
	ms = max(ms, 0)
	if ms > maxMillis {
		return Max
	}
	return satAdd(Timestamp(ms)<<counterBits, uint64(counter))
}

// FromTime is the earliest timestamp of t's millisecond.
func FromTime(t time.Time) Timestamp { return Make(t.UnixMilli(), 0) }

// Millis is the physical part, in milliseconds since the Unix epoch.
func (t Timestamp) Millis() int64 { return int64(t >> counterBits) }

// Counter is the logical part.
func (t Timestamp) Counter() uint16 { return uint16(t) }

// Time is the physical part as wall time.
func (t Timestamp) Time() time.Time { return time.UnixMilli(t.Millis()) }

// Next is the smallest timestamp above t; of Max it is Max.
func (t Timestamp) Next() Timestamp { return satAdd(t, 1) }

// Prev is the highest timestamp below t; of 0 it is 0.
func (t Timestamp) Prev() Timestamp { return t - min(t, 1) }

// Add moves t by d in whole milliseconds; a fraction of a millisecond is dropped. The result stops at 0 and at Max.
func (t Timestamp) Add(d time.Duration) Timestamp { return t.AddMillis(d.Milliseconds()) }

// AddMillis is Add for distances that a time.Duration can't hold, such as a time to live that a client has sent.
func (t Timestamp) AddMillis(ms int64) Timestamp {
	switch {
	case ms >= 0 && ms > maxMillis:
		return Max
	case ms >= 0:
		return satAdd(t, uint64(ms)<<counterBits)
	case ms < -maxMillis:
		return 0
	}
	return t - min(t, Timestamp(-ms)<<counterBits)
}

// Sub is the physical distance from u to t, or the nearest that a time.Duration can hold (292 years).
func (t Timestamp) Sub(u Timestamp) time.Duration {
	const most = int64(math.MaxInt64 / time.Millisecond)
	return time.Duration(min(max(t.Millis()-u.Millis(), -most), most)) * time.Millisecond
}

func satAdd(t Timestamp, d uint64) Timestamp {
	if d > uint64(Max-t) {
		return Max
	}
	return t + Timestamp(d)
}

// String prints milliseconds.counter.
func (t Timestamp) String() string { return fmt.Sprintf("%d.%05d", t.Millis(), t.Counter()) }

// Parse reads what String prints, and accepts no other form.
func Parse(text string) (t Timestamp, ok bool) {
	millis, counter, _ := strings.Cut(text, ".")
	ms, err := strconv.ParseInt(millis, 10, 64)
	n, err2 := strconv.ParseUint(counter, 10, counterBits)
	t = Make(ms, uint32(n))
	return t, err == nil && err2 == nil && t.String() == text
}

// OffsetError says that a remote timestamp is further ahead of the local wall clock than allowed.
type OffsetError struct {
	Remote Timestamp
	Wall   Timestamp
	Max    time.Duration
}

func (e *OffsetError) Error() string {
	return fmt.Sprintf("hlc: remote timestamp %s is %s ahead of this node's clock, more than the maximum offset %s",
		e.Remote, e.Remote.Sub(e.Wall), e.Max)
}

// DefaultMaxOffset is the largest distance by which another node's clock may lead this one's.
const DefaultMaxOffset = 500 * time.Millisecond

// aheadStep is by how much more than the maximum offset a clock that is Ahead follows another. Such clocks stand still,
// except that a new leader advances its own past the range's ceiling (rule C12). No waiting would close that gap.
const aheadStep = 2 * time.Second

// Clock is a hybrid logical clock, safe for concurrent use. Make it with NewClock.
type Clock struct {
	wall      func() time.Time
	maxOffset time.Duration
	// monotonic, unless nil, makes the clock a steady one (see NewSteadyClock).
	monotonic func() time.Duration

	mu struct {
		sync.Mutex
		last Timestamp
		steady
	}
}

// NewClock makes a clock over a wall clock (time.Now in production). A maxOffset of 0 means
// DefaultMaxOffset.
func NewClock(wall func() time.Time, maxOffset time.Duration) *Clock {
	maxOffset = cmp.Or(maxOffset, DefaultMaxOffset)
	return &Clock{wall: wall, maxOffset: maxOffset}
}

// Now returns a timestamp above every one that this clock has returned or been advanced to. If the wall clock stands
// still or goes backwards, the counter keeps timestamps rising.
func (c *Clock) Now() Timestamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	w, _ := c.readLocked()
	if c.mu.last == Max {
		// Update refuses timestamps that are anywhere near Max, so a log that holds this one is corrupt.
		invariant.Fail("I4: the clock was advanced to %s and can give no timestamp above it", c.mu.last)
	}
	c.mu.last = max(w, c.mu.last.Next())
	return c.mu.last
}

// Last is the highest timestamp that the clock has returned or been advanced to.
func (c *Clock) Last() Timestamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.last
}

// Hint returns the timestamp that is sent to other nodes in messages: at or above everything that this clock has
// returned or received. Unlike Now it does not move the clock. Before a steady clock is anchored, Hint returns the
// highest timestamp only if the clock has received one from another node since it was created, and 0 (no hint)
// otherwise.
func (c *Clock) Hint() Timestamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	w, ok := c.readLocked()
	if !ok && !c.mu.heard {
		return 0
	}
	return max(w, c.mu.last)
}

// Wall is the time of day as a timestamp; it does not move the clock. On a steady clock it leaves out a step of the
// wall clock that was not confirmed by Anchor.
func (c *Clock) Wall() Timestamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wallLocked()
}

func (c *Clock) wallLocked() Timestamp {
	if w, ok := c.readLocked(); ok {
		return w
	}
	return FromTime(c.wall())
}

// MaxOffset is the bound that Update enforces.
func (c *Clock) MaxOffset() time.Duration { return c.maxOffset }

// Update advances the clock to a timestamp received from another node. One that is more than the maximum
// offset ahead of the wall clock is refused with *OffsetError and does not move the clock.
//
// If the clock is Ahead, the offset counts from its own highest timestamp instead. Otherwise the nodes of a cluster whose log is
// in the future would refuse each other until their wall clocks have reached it. The offset may then be larger by aheadStep.
func (c *Clock) Update(remote Timestamp) error {
	if c.known(remote) {
		return nil // the usual case; it avoids the system calls that read the wall clock
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.wallLocked()
	allowed := c.maxOffset
	if lead := c.leadLocked(w); lead > 0 {
		allowed += lead + aheadStep
	}
	if remote.Sub(w) > allowed {
		return &OffsetError{Remote: remote, Wall: w, Max: c.maxOffset}
	}
	c.mu.last = max(c.mu.last, remote)
	c.mu.heard = c.mu.heard || remote != 0
	return nil
}

// Ahead returns how far the clock's timestamps are ahead of the time of day; 0 if that is at most twice the maximum offset. Update
// never takes a clock so far. It happens when most wall clocks of a cluster were ahead, and have been set right.
func (c *Clock) Ahead() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leadLocked(c.wallLocked())
}

func (c *Clock) leadLocked(wall Timestamp) time.Duration {
	if lead := c.mu.last.Sub(wall); lead > 2*c.maxOffset {
		return lead
	}
	return 0
}

// known says whether the clock is at or above a timestamp of another node, and notes that it has received one.
func (c *Clock) known(remote Timestamp) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	known := remote <= c.mu.last
	c.mu.heard = c.mu.heard || known && remote != 0
	return known
}

// Advance moves the clock to at least t, however far ahead t is. It is for timestamps that are in a log already:
// refusing them would not undo them.
func (c *Clock) Advance(t Timestamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.last = max(c.mu.last, t)
}
