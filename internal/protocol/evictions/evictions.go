// Package evictions logs the clients that a node disconnects to stay within its memory budget.
package evictions

import (
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/time/rate"
)

// Reason says why a client was disconnected.
type Reason string

// The reasons, one for each of the packages unsent, inbound and connlimit.
const (
	Unsent   Reason = "it has waited longest to read its responses"
	Inbound  Reason = "it has the most bytes of requests that are incomplete or waiting"
	Stranger Reason = "too many connections have not been admitted, and it is the oldest"
)

// Log writes at most one line in ten seconds. It is safe for concurrent use, and a nil *Log writes nothing.
type Log struct {
	to    *slog.Logger
	limit rate.Sometimes
}

// New returns a log that writes warnings to a logger.
func New(to *slog.Logger) *Log { return &Log{to, rate.Sometimes{Interval: 10 * time.Second}} }

// Report logs that the client with an address is being disconnected.
func (l *Log) Report(client fmt.Stringer, why Reason) {
	if l == nil {
		return
	}
	l.limit.Do(func() {
		l.to.Warn("disconnected a client to stay within --memory", "client", client.String(), "reason", string(why))
	})
}
