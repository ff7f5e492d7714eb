package client

import (
	"fmt"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
)

// WatchOption is an option of Keyspace.Watch: Resume, From, Existing, Where, Previous, Expiries, NoExpiries, Resolved,
// ReadAhead, PositionBytes, Hold or OnWarning.
type WatchOption interface{ applyWatch(*watchOptions) }

type watchOptions struct {
	position           Position
	from               *Timestamp
	existing, previous bool
	expiries           *bool // nil: the default
	where              []string
	resolved           *time.Duration
	hold               HoldOption
	readAhead          int
	positionBytes      int
	warn               OnWarning
}

type watchOptionFunc func(*watchOptions)

func (f watchOptionFunc) applyWatch(o *watchOptions) { f(o) }

// Resume continues an earlier watch of the same span, in this process or another. An empty position stands for a first
// start, and then From and Existing say where to begin. Otherwise they have no effect. So a program passes the same
// options each time. On a table, Where keeps the declared types with which the first watch began.
//
// A position works for the retention window, 10 minutes by default, or longer with Hold. After that the error is
// *TimestampUnavailableError. It ages even while the span has no change: see Resolved.
func Resume(p Position) WatchOption { return watchOptionFunc(func(o *watchOptions) { o.position = p }) }

// From begins with the changes above a timestamp, such as that of a Snapshot or of an Item. It must lie within the
// retention window, and not before the keyspace was restored or replaced.
func From(t Timestamp) WatchOption { return watchOptionFunc(func(o *watchOptions) { o.from = &t }) }

// Existing begins with a Put for each record that the span has, at a fresh timestamp or at that of From. For each key it
// comes before the key's later changes. The first mark of Resolved says that all of these records have been delivered.
func Existing() WatchOption { return watchOptionFunc(func(o *watchOptions) { o.existing = true }) }

// Previous sets Change.Previous.
func Previous() WatchOption { return watchOptionFunc(func(o *watchOptions) { o.previous = true }) }

// Expiries delivers a Delete when an expired record is removed, which is usually about a second after it has expired.
// A new watch does that by default. One that resumes needs this option if its position is from a watch without expiries,
// or from before cluster version 22.
//
// Change.Expired tells an expiry from other deletes. Where is applied to the expired value, and Previous delivers that value.
// For such a watch, an expired record exists until it is removed. Existing delivers the record. If a write replaces the
// record first, there is no Delete, and the record is the write's previous value.
func Expiries() WatchOption { return watchOptionFunc(func(o *watchOptions) { o.expiries = new(true) }) }

// NoExpiries leaves out the removals of expired records. A copy that such a watch maintains keeps those records.
func NoExpiries() WatchOption {
	return watchOptionFunc(func(o *watchOptions) { o.expiries = new(false) })
}

// ReadAhead sets about how many bytes of changes a watch fetches before the loop over Changes needs them. 0 and below
// stand for the default, 16 MiB. Whatever the limit is, it fetches up to 16 KiB or one write from each range.
func ReadAhead(bytes int) WatchOption {
	return watchOptionFunc(func(o *watchOptions) { o.readAhead = max(bytes, 0) })
}

// PositionBytes limits what the ranges of the span add to a Position to about the given size, plus two keys for each
// unavailable range. Unlike Position.Shorten, it causes no repeats. Instead, when more ranges have recent changes than fit,
// the watch brings all ranges to one timestamp. That can cost a Raft entry on each, and delay changes by 2 ms per range, or
// by 10 s when a range becomes unavailable. 0 and below stand for no limit.
func PositionBytes(bytes int) WatchOption {
	return watchOptionFunc(func(o *watchOptions) { o.positionBytes = max(bytes, 0) })
}

// minResolved is the shortest interval of marks. Nodes end the time of a parked request with their next tick.
const minResolved = 100 * time.Millisecond

// Resolved delivers a change of the kind Mark about every d, at least 100 ms, even if nothing changes. For rarely
// written data, save the position at each mark so that it does not expire. Each mark costs one Raft entry on every idle
// range of the span.
func Resolved(d time.Duration) WatchOption {
	return watchOptionFunc(func(o *watchOptions) { o.resolved = &d })
}

func watchOptionsOf(opts []WatchOption) (o watchOptions, err error) {
	o = *applyAll(opts, WatchOption.applyWatch)
	switch {
	case o.from != nil && *o.from == 0:
		err = &InvalidArgumentError{Reason: "a watch can't begin at the timestamp 0: the option Existing delivers the records that are there"}
	case o.resolved != nil && *o.resolved < minResolved:
		err = &InvalidArgumentError{Reason: fmt.Sprintf("the interval of resolved marks must be at least %s, not %s", minResolved, *o.resolved)}
	case o.hold.d < 0:
		err = &InvalidArgumentError{Reason: "the duration of a hold must not be negative"}
	}
	return o, err
}

// Position says how far a watch has come. It is for Resume in the same cluster. It takes about 50 bytes, and for each range
// 20 more and one key (see PositionBytes).
type Position []byte

// Timestamp returns the timestamp up to which all changes of the span have been delivered; 0 if it is not valid, or if
// existing records are left.
func (p Position) Timestamp() Timestamp {
	f, err := frontier.Decode(p)
	if err != nil {
		return 0
	}
	return Timestamp(f.Resolved())
}

// Shorten returns a position of at most the given size, if possible. Neighbouring ranges then share the lower
// timestamp, so a watch that resumes there delivers some changes again, and misses none.
func (p Position) Shorten(bytes int) Position {
	f, origin, err := frontier.DecodeIn(p)
	for err == nil && len(p) > bytes && len(f) > 1 {
		f = f.Coarser()
		p = f.EncodeIn(origin)
	}
	return p
}

// SkipTo returns a position of the same watch that leaves out the existing records and all changes up to a timestamp.
// A timestamp before the position repeats changes. Unlike From, SkipTo keeps the declared types of the watch's condition.
// An empty or invalid position stays as it is.
func (p Position) SkipTo(t Timestamp) Position {
	f, origin, err := frontier.DecodeIn(p)
	if err != nil {
		return p
	}
	return frontier.Frontier{{Span: f.Span(), Done: hlc.Timestamp(t)}}.EncodeIn(origin)
}

// of decodes the position of a watch of a span in a cluster.
func (p Position) of(cluster string, span keys.Span) (_ frontier.Frontier, none frontier.Origin, _ error) {
	f, origin, err := frontier.DecodeIn(append(Position(nil), p...))
	if err != nil {
		return nil, none, &InvalidArgumentError{Reason: "the position can't be used: " + err.Error()}
	}
	if origin.Cluster != "" && origin.Cluster != cluster {
		return nil, none, &InvalidArgumentError{Reason: "the position belongs to another cluster; a cluster restored from a backup has its own change history"}
	}
	was, _ := keys.KeyspaceOf(f.Span().Start)
	if is, _ := keys.KeyspaceOf(span.Start); was != is {
		return nil, none, &InvalidArgumentError{Reason: "the position belongs to another keyspace, or to one with this name that has since been dropped or replaced"}
	}
	if !f.Span().Equal(span) {
		return nil, none, &InvalidArgumentError{Reason: "the position belongs to a watch on different keys"}
	}
	return f, origin, nil
}
