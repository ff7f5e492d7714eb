package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// Event is an operation with a timestamp, for CheckOrder.
type Event struct {
	Call, Return Instant
	Timestamp    uint64
	Write        bool
	Name         string // description for errors
}

func (e Event) String() string {
	what := "read"
	if e.Write {
		what = "write"
	}
	return fmt.Sprintf("%s %s @%d in [%d,%d]", what, e.Name, e.Timestamp, e.Call, e.Return)
}

// OrderError is a pair of events whose timestamps contradict real time: the first had returned before the second was
// called.
type OrderError struct {
	Key           string // the key of both events, if CheckKeys found them
	Before, After Event
}

func (e *OrderError) Error() string {
	return fmt.Sprintf("history: timestamps contradict the order of events: %s, then %s", e.Before, e.After)
}

// A Scope says which events CheckOrder compares.
type Scope uint8

const (
	// OneKey: events on one key. A write's timestamp must be above those of all events that ended before it began, and
	// a read's must not be below them.
	OneKey Scope = iota
	// OneSession: events of one client, on any keys. A write's timestamp must be above all that the client had seen
	// before. Reads of other keys may return older timestamps.
	OneSession
)

// CheckOrder checks the timestamps of events against real time, in O(n log n).
func CheckOrder(events []Event, scope Scope) error {
	if err := checkOrder(events, scope); err != nil {
		return err
	}
	return nil
}

func checkOrder(events []Event, scope Scope) *OrderError {
	byCall := slices.Clone(events)
	slices.SortFunc(byCall, func(a, b Event) int { return cmp.Compare(a.Call, b.Call) })
	byReturn := slices.Clone(events)
	slices.SortFunc(byReturn, func(a, b Event) int { return cmp.Compare(a.Return, b.Return) })

	var newest Event // event with the highest timestamp among those that have returned
	ended := 0
	for _, e := range byCall {
		for ended < len(byReturn) && byReturn[ended].Return < e.Call {
			if byReturn[ended].Timestamp > newest.Timestamp {
				newest = byReturn[ended]
			}
			ended++
		}
		switch {
		case newest.Timestamp == 0:
		case e.Write && e.Timestamp <= newest.Timestamp,
			!e.Write && scope == OneKey && e.Timestamp < newest.Timestamp:
			return &OrderError{Before: newest, After: e}
		}
	}
	return nil
}

// CheckKeys applies CheckOrder to each key of a history of registers. Reads that found nothing have no timestamp and
// are ignored.
func CheckKeys(ops []Operation) error {
	byKey := make(map[string][]Operation)
	for _, o := range ops {
		byKey[o.Input.Key] = append(byKey[o.Input.Key], o)
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		if err := checkOrder(Events(byKey[key]), OneKey); err != nil {
			err.Key = key
			return err
		}
	}
	return nil
}

// Events returns the operations that have a timestamp.
func Events(ops []Operation) []Event {
	var out []Event
	for i := range ops {
		o := &ops[i]
		if o.Output.Unknown || o.Output.Timestamp == 0 {
			continue
		}
		out = append(out, Event{
			Call: o.Call, Return: o.Return, Timestamp: o.Output.Timestamp, Write: wrote(o),
			Name: Describe(o.Input, o.Output),
		})
	}
	return out
}
