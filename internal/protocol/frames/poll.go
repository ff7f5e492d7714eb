package frames

import "time"

const (
	// pollTime is about twice what it takes to put a thread to sleep and to wake it on another processor.
	pollTime = 50 * time.Microsecond
	// maxSkipped makes polling that never succeeds cost less than 50 ns for each read.
	maxSkipped = 1024
)

// poller decides whether a reader polls before it sleeps. That pays if the response comes from an idle node on the same
// machine. After a poll in vain, twice as many reads as after the previous one go without it.
type poller struct {
	wanted        bool // the next read that finds nothing may poll
	skip, skipped int
}

// poll calls read until that succeeds, for at most pollTime. It reports whether it has succeeded.
func (p *poller) poll(read func() bool) bool {
	if !p.wanted {
		return false
	}
	p.wanted = false
	if p.skip > 0 {
		p.skip--
		return false
	}
	for began := time.Now(); time.Since(began) < pollTime; {
		if read() {
			p.skipped = 0
			return true
		}
	}
	p.skipped = min(2*p.skipped+1, maxSkipped)
	p.skip = p.skipped
	return false
}
