package clientcore

import "time"

// budget is a token bucket that bounds how many retries per second a Core sends. Every success adds to it, so retries
// to a healthy cluster are not delayed, and a cluster that fails every request gets retries at a small constant rate.
// An empty budget delays a retry and never fails it (rule B6): failing a command for lack of budget would make its
// outcome ambiguous without need.
type budget struct {
	tokens float64
	last   Instant
}

const (
	budgetMax        = 1000 // retries that may be sent in one burst
	budgetPerSecond  = 500
	budgetPerSuccess = 0.2
)

func (b *budget) success() { b.tokens = min(b.tokens+budgetPerSuccess, budgetMax) }

// take spends one retry; false if the budget is empty.
func (b *budget) take(now Instant) bool {
	b.tokens = min(b.tokens+budgetPerSecond*(now-b.last).Seconds(), budgetMax)
	b.last = now
	if b.tokens < 1 {
		return false
	}
	b.tokens--
	return true
}

// delay is the time before an operation's next attempt. It doubles with each attempt, up to RetryMax, and is random
// in its upper half, so that operations that failed together are not retried together.
func (c *Core) delay(o *op, atLeast time.Duration) time.Duration {
	d := c.o.RetryMax
	if o.backoffs < 16 {
		d = min(c.o.RetryMin<<o.backoffs, c.o.RetryMax)
	}
	if !c.budget.take(c.now) {
		d = c.o.RetryMax
	}
	if o.backoffs < 255 {
		o.backoffs++
	}
	return max(d/2+time.Duration(c.o.Rand.Int64N(int64(d/2)+1)), atLeast)
}
