package placement

import (
	"maps"
	"math"
	"time"

	"github.com/locuskv/locus/internal/ids"
)

// A range's *work* is the CPU time that it needs on its leaseholder in a second. Its lease has a *weight*: 1, plus 1 for
// each workPerWeight. So an idle cluster is balanced by the number of leases, and a busy one by work.

const (
	workPerWeight = 10 * time.Millisecond
	// workMemory is the time constant of the average. Its samples are as old, on average, as those of a window of 30 s.
	workMemory = 15 * time.Second
	// weighingTime is how long a leaseholder measures until its average is of use. For so long after a change of the
	// leaseholder or the bounds, the driver goes by the work that it knew before.
	weighingTime = 10 * time.Second
)

func weightOf(work time.Duration) int { return 1 + int(min(work, time.Hour)/workPerWeight) }

// Rule L11: Load reports are smoothed.
// A range's work is averaged over about 30 s, and a new value is reported only after a change of more than a fifth.
// Measurement restarts in each term and after each split.
//
// Without it: every heartbeat differs from the last, even in an idle cluster, and noise moves leases.
//
// Tests: TestL11MeterIsCalm, TestWorkFollowsTheLease; in server/internal/member/heartbeat, TestReportedWorkIsCalm; in
// server/internal/ranges/load, TestWorkIsMeasuredAnew; in placement/simulate, TestL11NoiseMovesNothing.

// Meter averages the work of one range on its leaseholder. The zero value has measured nothing.
type Meter struct {
	sum      float64       // exponentially weighted work, in nanoseconds a second
	age      time.Duration // of the measurement
	reported time.Duration
}

// Add adds the CPU time that the range has needed in the time since the last call.
func (m *Meter) Add(used, elapsed time.Duration) {
	if elapsed <= 0 {
		return
	}
	m.age += elapsed
	m.sum += weightOver(elapsed) * (float64(used)/elapsed.Seconds() - m.sum)
	m.reported = calm(m.reported, m.Average())
}

// Average is the work over about the last 30 s. A young measurement is extrapolated from weighingTime on.
func (m *Meter) Average() time.Duration {
	return time.Duration(m.sum / weightOver(max(m.age, weighingTime)))
}

// Reported is the work for heartbeats. It follows Average in large steps only, so that the reports of a range under
// steady load stay the same, and noise moves no lease (rule L11).
func (m *Meter) Reported() time.Duration { return m.reported }

// weightOver is the weight that the newest stretch of time has in the average.
func weightOver(d time.Duration) float64 { return 1 - math.Exp(-d.Seconds()/workMemory.Seconds()) }

// calm returns the old work, unless the new one differs from it by more than a fifth, and by half a unit of weight. Work
// that has all but ended is none.
func calm(old, now time.Duration) time.Duration {
	switch {
	case now < workPerWeight/10:
		return 0
	case (now - old).Abs() > max(old/5, workPerWeight/2):
		return now
	}
	return old
}

// half is the work that the right side of a split is taken to have until it has been measured. Without it that side would
// count as idle, and be moved like an idle range, and each move would begin its measurement anew.
type half struct {
	work, since time.Duration
	start       []byte // its first key
}

// expectHalf notes that a range is about to be split, and forgets splits that did not happen.
func (c *cluster) expectHalf(now time.Duration, r *rangeState, right ids.RangeID, start []byte) {
	maps.DeleteFunc(c.halves, func(_ ids.RangeID, h half) bool { return now-h.since > time.Minute })
	c.halves[right] = half{r.work / 2, now, start}
}

// halve gives its share of the work to a range that is new, or whose bounds have changed.
func (c *cluster) halve(r *rangeState) {
	r.work = r.work/2 + c.halves[r.id].work
	delete(c.halves, r.id)
}

// weighAgain notes that the leaseholder measures the range's work anew. A range that had none is weighed at once: whatever
// is reported is better than nothing.
func (r *rangeState) weighAgain(now time.Duration) {
	if r.work > 0 {
		r.weighedAt = now + weighingTime
	}
}

// weigh returns the work by which the planner goes. A new leaseholder would seem to have none for some seconds, and get more
// and more leases.
func (r *rangeState) weigh(now time.Duration) time.Duration {
	if now >= r.weighedAt {
		r.work = calm(r.work, r.reportedWork)
	}
	return r.work
}
