package sink

import (
	"errors"
	"time"
)

// RefusedError is an error of Receiver.Send that says how to retry.
type RefusedError struct {
	Reason string
	// RetryAfter is the minimum delay before the next attempt. More than 10 minutes count as 10 minutes.
	RetryAfter time.Duration
	// TooLarge says that the receiver may take fewer changes at a time.
	TooLarge bool
}

func (e *RefusedError) Error() string { return e.Reason }

// errReplaced ends the time of an owner.
var errReplaced = errors.New("sink: another process has taken over")
