package api

import "fmt"

// The kinds of activities. The id of one begins with its kind and a hyphen.
const (
	ActivityConnection   = "connection"
	ActivityQuery        = "query"
	ActivityCall         = "call"
	ActivityWatch        = "watch"
	ActivityHold         = "hold"
	ActivitySubscription = "subscription"
)

// MaxActivities is the most activities that one request lists or ends.
const MaxActivities = 5000

// EndedError says that somebody has ended a query, a call, a watch, a subscription or a connection. Clients of earlier
// releases get an *InvalidArgumentError with the same text, which they don't retry either.
type EndedError struct {
	ID string // of the activity
	By string // the owner who has ended it; never empty
}

func (e *EndedError) Error() string { return "locus: " + e.reason() }

func (e *EndedError) reason() string { return fmt.Sprintf("%s was ended by %q", e.ID, e.By) }
