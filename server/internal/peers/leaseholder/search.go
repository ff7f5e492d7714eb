// Package leaseholder has the loop with which a node looks for the leaseholder of a range. It decides which store is
// asked, which errors lead to another attempt, and when. The caller sends the requests, which must be safe to repeat.
package leaseholder

import (
	"cmp"
	"context"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/server/clustermap"
)

// NewBackoff returns the pauses between attempts to reach a range or the driver.
func NewBackoff() retry.Backoff {
	return retry.Backoff{First: 10 * time.Millisecond, Longest: 500 * time.Millisecond}
}

// Search is the state of one search. The zero value is ready for use, and a copy continues on its own.
type Search struct {
	Deadline time.Time // if set, a failure from then on ends the search
	Refresh  func()    // if set, it is called before each pause to request a newer cluster map
	Eager    bool      // after an error with routes, the leaseholder is asked next, and the first time without a pause
	Attempt  int       // the number of the current attempt, from 0

	pauses retry.Backoff
}

// Run calls try until it succeeds or fails with an error that is not retryable, and returns the last error. If that
// error is retryable, the deadline or ctx has ended the search.
func (s *Search) Run(ctx context.Context, try func() error) error {
	for {
		err := try()
		pause, again := s.Next(err)
		if !again || retry.Sleep(ctx, pause) != nil {
			return err
		}
	}
}

// Next is one step of Run, for a caller that schedules many searches. It takes the outcome of the current attempt.
func (s *Search) Next(err error) (pause time.Duration, again bool) {
	if !message.Retryable(err) {
		return 0, false
	}
	if !s.Deadline.IsZero() && !time.Now().Before(s.Deadline) {
		return 0, false
	}

	first := s.Attempt == 0
	s.Attempt++
	if s.Eager && len(clustermap.ErrorRoutes(err)) > 0 {
		s.Attempt += s.Attempt % 2 // even attempts go to the leaseholder
		if first {
			return 0, true
		}
	}

	if s.Refresh != nil {
		s.Refresh()
	}
	s.pauses = cmp.Or(s.pauses, NewBackoff())
	return s.pauses.Next(), true
}

// Target returns the store to ask. Even attempts go to the leaseholder, if one is known. The others go to the voters in
// turn, because the leaseholder may have failed.
func (s *Search) Target(r api.Route) ids.StoreID {
	voters := r.Descriptor.Voters()
	askLeaseholder := r.Leaseholder != 0 && s.Attempt%2 == 0
	if len(voters) == 0 || askLeaseholder {
		return r.Leaseholder
	}
	return voters[s.Attempt/2%len(voters)].Store
}
