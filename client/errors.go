package client

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/hlc"
)

// Sentinel errors, for errors.Is.
var (
	// ErrNotFound: the key does not exist.
	ErrNotFound = api.ErrNotFound
	// ErrNotOneGroup: a batch or a function call touched keys of more than one group. The error is a
	// *NotOneGroupError, which names the key.
	ErrNotOneGroup = api.ErrNotOneGroup
	// ErrSessionExpired: the command was sent again more than the session window (1 h by default) after its first
	// attempt, so the cluster can't say whether it took effect.
	ErrSessionExpired = api.ErrSessionExpired
	// ErrPermission: the caller or the function is not allowed to do this.
	ErrPermission = api.ErrPermission
	// ErrFuelExhausted: a function reached its limit of instructions or time and was stopped. Nothing that it did
	// remains.
	ErrFuelExhausted = api.ErrFuelExhausted
	// ErrResultNotKept: an earlier attempt of the command took effect, but its result was too large to be kept for a
	// retry.
	ErrResultNotKept = api.ErrResultNotKept
	// ErrKeyReused: a different request has had the same idempotency key and the same first key. Nothing was done.
	ErrKeyReused = api.ErrKeyReused
	// ErrClosed: the DB or the BulkWriter is closed.
	ErrClosed = transport.ErrClosed
)

// Typed errors, for errors.As. The indented lines of each comment are the fields of the type.
type (
	// AmbiguousError says that a write or call may or may not have taken effect. It wraps the cause, for example the
	// context's error. A dry run never ends with it, nor does a call that is known to be read-only; see ReadOnly.
	//
	//	Cause error
	AmbiguousError = api.AmbiguousError
	// OverloadedError says that a queue is full, a node is too busy for a guest, or a key stays locked. Nothing was done.
	//
	//	What string
	//	RetryAfter time.Duration
	//	Reason string
	OverloadedError = api.OverloadedError
	// DiskFullError says that the disk of a store with a replica of the range is nearly full. Until there is room,
	// the range refuses what adds data, while reads, deletes, locks and queue workers go on. Nothing was done. A keyspace
	// that is over its quota refuses the same requests with the same error.
	//
	//	Store uint64
	//	Free int64      // bytes
	//	Limit int64     // bytes that must stay free, or the quota
	//	Keyspace string // that is over its quota; empty: a disk is nearly full
	DiskFullError = api.DiskFullError
	// NotOneGroupError says which key is not in the group, and how the keyspace defines groups. errors.Is(err,
	// ErrNotOneGroup) holds.
	//
	//	Key []byte   // cut at 64 bytes
	//	Group []byte // the prefix of the group's keys, cut at 64 bytes
	//	Rule string  // the keyspace's definition of a group, in words
	NotOneGroupError = api.NotOneGroupError
	// LimitError says which limit a request exceeds.
	//
	//	What string // "key length", "value length", ...
	//	Limit int64
	//	Got int64
	//	Log string // log of the function that exceeded the limit, as in FunctionError
	//	Advice string // how to get below the limit, or empty
	LimitError = api.LimitError
	// FunctionError is an error that a function returned, or its crash. Nothing that the function did remains.
	//
	//	Function string
	//	Code int64 // chosen by the function, by convention above 0; -1: it crashed
	//	Message string
	//	Log string // the last lines that the call logged, up to 2 KiB
	//	Data string // JSON that the function has attached, or empty
	FunctionError = api.FunctionError
	// FuelError says which function reached which limit. errors.Is(err, ErrFuelExhausted) holds.
	//
	//	Function string
	//	Limit uint64        // instructions; 0 if the limit of time was reached
	//	Bound time.Duration // the limit of time; 0 if the limit of instructions was reached
	//	Step string         // what a range function was doing; empty for others
	//	Log string          // as in FunctionError
	//	OnKey bool          // Limit is that of calls on keys, and other calls have more
	FuelError = api.FuelError
	// PermissionError says which key a function tried to access that its manifest does not allow. errors.Is(err,
	// ErrPermission) holds.
	//
	//	Function string
	//	Action string     // "read", "write" or "send"; with "read keyspace" or "write keyspace", Key and Prefixes name keyspaces
	//	Key []byte        // the key, or the start of a scan, cut at 64 bytes; for "send" the function to call
	//	Prefixes [][]byte // prefixes of the keys that it may read, or write, or the functions that it may call; empty: none
	//	Log string        // as in FunctionError
	//	Keyspace string   // of Key, if the function is a procedure
	//	Reason string // what a function of an app may not do
	PermissionError = api.PermissionError
	// DeniedError says that the user lacks a permission. Its text has the command that grants it. Nothing was done.
	// errors.Is(err, ErrPermission) holds.
	//
	//	User string
	//	Needs Grant   // the grant that would allow the request
	//	Reason string // why the request needs it, if that is not obvious
	DeniedError = api.DeniedError
	// AuthenticationError says that the client has no valid certificate or token. Nothing was done. errors.Is(err,
	// ErrPermission) holds.
	//
	//	Reason string
	AuthenticationError = api.AuthenticationError
	// RateLimitError says that the user has reached a limit on a node. Nothing was done. The client waits and retries
	// for as long as the deadline allows. It wraps an *OverloadedError.
	//
	//	User string
	//	Resource string // "requests" or "fuel"
	//	Limit int64     // per second
	//	RetryAfter time.Duration
	RateLimitError = api.RateLimitError
	// UserExistsError names a user that already exists.
	//
	//	Name string
	UserExistsError = api.UserExistsError
	// UserNotFoundError names a user that does not exist.
	//
	//	Name string
	UserNotFoundError = api.UserNotFoundError
	// FunctionNotFoundError names a function or version that does not exist.
	//
	//	Name string
	//	Version uint32 // 0: any
	//	Node string    // the node that does not have it; empty: the whole cluster
	//	Inactive bool  // it has versions, and none of them is active
	//	Removed bool   // the version has existed, and was removed or pruned
	FunctionNotFoundError = api.FunctionNotFoundError
	// InvalidArgumentError says what is wrong with a request.
	//
	//	Reason string
	InvalidArgumentError = api.InvalidArgumentError
	// EndedError says that somebody has ended a query, a call or a watch with DB.EndActivities.
	//
	//	ID string // of the activity
	//	By string // the owner who has ended it
	EndedError = api.EndedError
	// ContinuationError says why a run can't be continued from a Continuation.
	//
	//	Reason string
	ContinuationError = api.ContinuationError
	// KeyspaceNotFoundError names a keyspace that does not exist.
	//
	//	Name string
	//	Replaced bool // a watch or a scan was bound to a keyspace that is gone, and another one has its name
	KeyspaceNotFoundError = api.KeyspaceNotFoundError
	// ClusterReplacedError says that the addresses in Options.Addrs lead to another cluster than the one that the DB
	// was opened for, as they do after a cluster was rebuilt. Open a new DB to use that cluster.
	//
	//	Address string   // one of the addresses
	//	Old, New string  // the IDs of the clusters; both are empty if the node accepts no token, and so does not say
	ClusterReplacedError = transport.ClusterReplacedError
	// KeyspaceExistsError names a keyspace that already exists.
	//
	//	Name string
	KeyspaceExistsError = api.KeyspaceExistsError
	// JobExistsError names a job that exists with another definition.
	//
	//	ID string
	JobExistsError = api.JobExistsError
	// JobNotFoundError names a job that does not exist.
	//
	//	ID string
	JobNotFoundError = api.JobNotFoundError
	// UnavailableError says that no node could serve the request. Nothing was done.
	//
	//	Reason string
	UnavailableError = api.UnavailableError
	// DeadlineError says that time ran out: errors.Is(err, context.DeadlineExceeded) holds.
	//
	//	Reason string
	//	Canceled bool // the context was canceled instead: errors.Is(err, context.Canceled) holds
	DeadlineError = api.DeadlineError
	// ClockOffsetError says that a timestamp, from AtTimestamp or a Token, is too far ahead of the cluster's clocks.
	// If a timestamp is ahead by less, the operation waits for the clocks to reach it.
	//
	//	Remote, Local hlc.Timestamp // the refused timestamp, and the node's clock
	//	Max           time.Duration // the maximum offset between two clocks
	ClockOffsetError = api.ClockOffsetError
	// InternalError is a failure of a node that has no type of its own.
	//
	//	Reason string
	InternalError = api.InternalError
)

// ConditionError says which condition of a write did not hold, and what the key has instead. Nothing was written.
type ConditionError struct {
	Key []byte
	// Exists says whether the key exists. If it does, Current is its record, whose value is never nil.
	Exists  bool
	Current Item
	// Want is the condition that failed.
	Want Condition
	// Keyspace is that of the key. Only DB.Transact sets it.
	Keyspace string
}

// Condition is the condition of a write. Exactly one field is set.
type Condition struct {
	Absent    bool      // IfAbsent
	Value     []byte    // IfValue; an empty value is not nil
	Timestamp Timestamp // IfTimestamp
}

// Error names the key, the condition and the current record. It cuts long values.
func (e *ConditionError) Error() string {
	found := "does not exist"
	if e.Exists {
		found = fmt.Sprintf("has the value %s, written at %s", api.Quote(e.Current.Value), e.Current.Timestamp)
		if at := e.Current.Expires; at != 0 {
			found += fmt.Sprintf(", which expires at %s", at.Time().UTC().Format(time.RFC3339Nano))
		}
	}
	if e.Keyspace != "" {
		found = "of keyspace " + api.Quote([]byte(e.Keyspace)) + " " + found
	}
	text := fmt.Sprintf("locus: condition failed: the key %s %s", api.Quote(e.Key), found)
	switch w := e.Want; {
	case w.Absent:
		text += "; it must not exist"
	case w.Value != nil:
		text += "; its value must be " + api.Quote(w.Value)
	case w.Timestamp != 0:
		text += fmt.Sprintf("; it must have been written at %s", w.Timestamp)
	}
	return text
}

// conditionOf converts a condition of a request; nil gives the zero value.
func conditionOf(c *locuspb.Condition) Condition {
	switch c.GetKind() {
	case locuspb.Condition_VALUE:
		return Condition{Value: nonNil(bytes.Clone(c.Value))}
	case locuspb.Condition_TIMESTAMP:
		return Condition{Timestamp: Timestamp(c.Timestamp)}
	}
	return Condition{Absent: c != nil}
}

// failedBy says whether the current record violates condition c.
func (e *ConditionError) failedBy(c *locuspb.Condition) bool {
	switch c.Kind {
	case locuspb.Condition_ABSENT:
		return e.Exists
	case locuspb.Condition_VALUE:
		return !e.Exists || !bytes.Equal(e.Current.Value, c.Value)
	case locuspb.Condition_TIMESTAMP:
		return !e.Exists || uint64(e.Current.Timestamp) != c.Timestamp
	}
	return false
}

// nonNil makes the value of a record that exists not nil. Protobuf decodes an empty value as nil, which
// CompareAndSwap takes for a missing key.
func nonNil(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}

// badNameError is the error for a name that no keyspace can have. It wraps the reason and a *KeyspaceNotFoundError,
// because such a keyspace does not exist either.
type badNameError struct {
	name string
	why  error
}

func (e *badNameError) Error() string   { return e.why.Error() }
func (e *badNameError) Unwrap() []error { return []error{e.why, &KeyspaceNotFoundError{Name: e.name}} }

// TimestampUnavailableError says that the data as of a timestamp can't be read any more. Oldest is the oldest
// timestamp that can be read.
type TimestampUnavailableError struct {
	Timestamp, Oldest Timestamp
	Reason            string
}

func (e *TimestampUnavailableError) Error() string {
	return (&api.TimestampUnavailableError{Timestamp: hlc.Timestamp(e.Timestamp), Oldest: hlc.Timestamp(e.Oldest), Reason: e.Reason}).Error()
}

// SpanUnavailableError says that part of a span could not be reached. Start and End are global keys: the user's key
// is preceded by the keyspace's id and, in a hash-partitioned keyspace, by the bucket.
type SpanUnavailableError struct {
	Start, End []byte
	Cause      error
	keyspace   string // empty: not known
}

func (e *SpanUnavailableError) Error() string {
	if e.keyspace != "" {
		return fmt.Sprintf("locus: a part of keyspace %q is unavailable: %s", e.keyspace, strings.TrimPrefix(e.Cause.Error(), "locus: "))
	}
	return fmt.Sprintf("locus: span [%q,%q) is unavailable: %v", e.Start, e.End, e.Cause)
}
func (e *SpanUnavailableError) Unwrap() error { return e.Cause }

// public converts an error of a node into the one that the package documents. Keys in it are decoded with the layout
// of ks, which may be nil.
func public(err error, ks *Keyspace) error {
	switch e := err.(type) {
	case nil:
		return nil
	case *api.AmbiguousError:
		return &AmbiguousError{Cause: public(e.Cause, ks)}
	case *api.ConditionError:
		out := &ConditionError{Key: ks.userKey(e.Key), Exists: e.Exists}
		if e.Exists {
			out.Current = Item{Key: out.Key, Value: nonNil(e.Value), Timestamp: Timestamp(e.Timestamp), Expires: Timestamp(e.Expires)}
		}
		return out
	case *api.TimestampUnavailableError:
		return &TimestampUnavailableError{
			Timestamp: Timestamp(e.Timestamp), Oldest: Timestamp(e.Oldest), Reason: e.Reason,
		}
	case *api.KeyspaceNotFoundError:
		if ks != nil {
			return &KeyspaceNotFoundError{Name: ks.name, Replaced: e.Replaced} // nodes name a keyspace by its id
		}
	case *api.SpanUnavailableError:
		out := &SpanUnavailableError{Start: e.Span.Start, End: e.Span.End, Cause: public(e.Cause, ks)}
		if ks != nil {
			out.keyspace = ks.name
		}
		return out
	}
	return err
}
