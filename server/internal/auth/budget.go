package auth

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/boottime"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/server/internal/auth/policy"
	"github.com/locuskv/locus/server/internal/compute/fuel"
)

const (
	// burst is the time whose allowance a user may consume at once.
	burst = time.Second
	// maxDebt bounds how long one expensive run keeps a user from running functions.
	maxDebt = time.Hour
)

// budget is what one user has consumed on this node. Fuel is known only after a function has run, so a user can go into
// debt, which the token bucket of x/time/rate does not allow beyond its burst.
type budget struct {
	limits policy.Limits
	mu     struct {
		sync.Mutex
		requests, fuel time.Duration // the times at which all that was consumed has been earned
	}
}

func (a *Authority) budgetOf(u *policy.User) *budget {
	a.mu.Lock()
	defer a.mu.Unlock()
	b := a.mu.budgets[u.Name]
	if b == nil || b.limits != u.Limits {
		b = &budget{limits: u.Limits}
		a.mu.budgets[u.Name] = b
	}
	return b
}

// Admit is User for a request that counts against the user's limit. It returns an *api.RateLimitError if that has been
// reached. A frontend's requests were counted when they arrived there.
func (c *Caller) Admit() (*policy.User, error) {
	s, err := c.valid()
	if err != nil {
		return s.user, err
	}
	return s.user, c.count(s)
}

// AdmitOnStream is Admit or User for a request on a stream under Watch. The stream ends when the credential expires, so
// the clock is not read.
func (c *Caller) AdmitOnStream(counts bool) (*policy.User, error) {
	s := c.standing()
	if s.err != nil || !counts {
		return s.user, s.err
	}
	return s.user, c.count(s)
}

// AwaitRun is AdmitFunction for the run of a subscription, which waits instead of being refused. A rerun also counts as
// a request. A nil caller has no limits.
func (c *Caller) AwaitRun(ctx context.Context, rerun bool) (context.Context, error) {
	for c != nil && ctx.Err() == nil {
		metered, err := c.AdmitFunction(ctx)
		if b := c.standing().budget; err == nil && (b == nil || !rerun || b.takeRequest(boottime.Now()) == 0) {
			return metered, nil
		}
		_ = retry.Sleep(ctx, burst/4) // asking at the earliest moment would leave nothing for the user's other requests
	}
	return ctx, ctx.Err()
}

func (c *Caller) count(s *standing) error {
	if s.budget == nil || c.delegated {
		return nil
	}
	return c.limited(s, "requests", s.budget.limits.Requests, s.budget.takeRequest(boottime.Now()))
}

// AdmitFunction returns an *api.RateLimitError if the user has used up its fuel. Otherwise it returns the context in
// which the function has to run, so that its fuel is counted.
func (c *Caller) AdmitFunction(ctx context.Context) (context.Context, error) {
	s := c.standing()
	b := s.budget
	if b == nil || b.limits.Fuel == 0 {
		return ctx, nil
	}
	err := c.limited(s, "fuel", b.limits.Fuel, b.fuelWait(boottime.Now()))
	return fuel.With(ctx, func(n uint64) { b.chargeFuel(boottime.Now(), n) }), err
}

func (c *Caller) limited(s *standing, resource string, limit uint64, wait time.Duration) error {
	if wait <= 0 {
		return nil
	}
	c.a.limited.Add(1)
	return &api.RateLimitError{User: s.user.Name, Resource: resource, Limit: int64(min(limit, math.MaxInt64)), RetryAfter: (wait + time.Millisecond - 1).Truncate(time.Millisecond)}
}

// takeRequest counts a request and returns 0, or returns the time until one would be admitted.
func (b *budget) takeRequest(now time.Duration) time.Duration {
	if b.limits.Requests == 0 {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	next := spend(b.mu.requests, now, 1, b.limits.Requests)
	if wait := next - now - burst; wait > 0 {
		return wait
	}
	b.mu.requests = next
	return 0
}

func (b *budget) fuelWait(now time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.fuel - now - burst
}

func (b *budget) chargeFuel(now time.Duration, n uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.fuel = spend(b.mu.fuel, now, n, b.limits.Fuel)
}

// spend returns the time at which n more units have been earned.
func spend(earned, now time.Duration, n, perSecond uint64) time.Duration {
	cost := min(float64(n)/float64(perSecond)*float64(time.Second), float64(maxDebt))
	return min(max(earned, now)+time.Duration(cost), now+maxDebt)
}
