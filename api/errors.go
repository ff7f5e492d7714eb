package api

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/text/moment"
	"github.com/locuskv/locus/internal/text/recordtext"
	"github.com/locuskv/locus/internal/text/units"
	"github.com/locuskv/locus/internal/topology"
)

// Code identifies a typed error on the wire. The number of an error never changes; new errors get the next number.
type Code uint32

// The error codes. 0 is not used.
const (
	CodeInternal             Code = 1
	CodeInvalidArgument      Code = 2
	CodeNotFound             Code = 3
	CodeNotOneGroup          Code = 4
	CodeSessionExpired       Code = 5
	CodePermission           Code = 6
	CodeFuelExhausted        Code = 7
	CodeAmbiguous            Code = 8
	CodeConditionFailed      Code = 9
	CodeOverloaded           Code = 10
	CodeTimestampUnavailable Code = 11
	CodeSpanUnavailable      Code = 12
	CodeLimit                Code = 13
	CodeFunction             Code = 14
	CodeFunctionNotFound     Code = 15
	CodeRangeNotFound        Code = 16
	CodeEpochMismatch        Code = 17
	CodeNotLeaseholder       Code = 18
	CodeKeyspaceNotFound     Code = 19
	CodeKeyspaceExists       Code = 20
	CodeClusterMismatch      Code = 21
	CodeClockOffset          Code = 22
	CodeUnavailable          Code = 23
	CodeResultNotKept        Code = 24
	CodeNotDriver            Code = 25
	CodeDeadline             Code = 26
	CodeRetry                Code = 27
	CodeDiskFull             Code = 28
	CodeContinuation         Code = 29
	CodeJobExists            Code = 30
	CodeJobNotFound          Code = 31
	CodeConflict             Code = 32
	CodeUserExists           Code = 33
	CodeUserNotFound         Code = 34
	CodeKeyReused            Code = 35
	CodeKeyExpired           Code = 36
)

// Sentinel errors, for errors.Is.
var (
	// ErrNotFound: the key does not exist.
	ErrNotFound = errors.New("locus: key not found")
	// ErrNotOneGroup: a batch or a read-write call touched keys of more than one group.
	ErrNotOneGroup = errors.New("locus: the keys are not in the same group")
	// ErrSessionExpired: the command was sent again more than the session window after its first attempt, so the
	// range can't say whether it took effect.
	ErrSessionExpired = errors.New("locus: the command was retried too long after its first attempt: it is not known whether it took effect")
	// ErrPermission: the caller or the function is not allowed to do this.
	ErrPermission = errors.New("locus: permission denied")
	// ErrFuelExhausted: a function reached its limit of instructions or time and was stopped. Nothing that it did
	// remains.
	ErrFuelExhausted = errors.New("locus: function exhausted its fuel")
	// ErrResultNotKept: an earlier attempt of the command took effect, but its result was too large to be kept for a
	// retry.
	ErrResultNotKept = errors.New("locus: the command took effect at an earlier attempt, whose result was too large to keep")
	// ErrKeyReused: a different request has had the same idempotency key and the same first key. Nothing was done.
	ErrKeyReused = errors.New("locus: the idempotency key belongs to a different request, and nothing was done: each request needs its own key")
	// ErrKeyExpired: the automatic idempotency key of an HTTP client is past its deadline. This request did nothing.
	ErrKeyExpired = errors.New("locus: the automatic idempotency key has expired: it is not known whether an earlier request with it took effect")
)

// KeyExpiredError says for how long an automatic idempotency key has been refused. errors.Is(err, ErrKeyExpired) holds.
type KeyExpiredError struct {
	// For is the least time for which the clocks of all nodes have been past the key's deadline. No request with the
	// key that was sent within this time has taken effect.
	For time.Duration
}

func (e *KeyExpiredError) Error() string { return ErrKeyExpired.Error() }

// Is makes the error match ErrKeyExpired.
func (e *KeyExpiredError) Is(target error) bool { return target == ErrKeyExpired }

// NotOneGroupError says which key is not in the group of the write or call. errors.Is(err, ErrNotOneGroup) holds.
type NotOneGroupError struct {
	Key   []byte // user key, cut at MaxErrorBytes
	Group []byte // user key that names the group, or the group's prefix; cut at MaxErrorBytes
	Rule  string // the keyspace's definition of a group, in words
}

func (e *NotOneGroupError) Error() string {
	text := fmt.Sprintf("locus: the keys are not in the same group: %s is not in the group of %s", Quote(e.Key), Quote(e.Group))
	if e.Rule != "" {
		text += "; " + e.Rule
	}
	return text
}

// OutsideGroup returns the error for a key that is not in the group of another key, in a keyspace with the given
// rule.
func OutsideGroup(key, group []byte, rule keys.GroupRule) *NotOneGroupError {
	short := func(b []byte) []byte { return bytes.Clone(b[:min(len(b), MaxErrorBytes)]) }
	return &NotOneGroupError{Key: short(key), Group: short(group), Rule: rule.Describe()}
}

// Is makes errors.Is(err, ErrNotOneGroup) hold.
func (e *NotOneGroupError) Is(target error) bool { return target == ErrNotOneGroup }

// MaxErrorBytes is the length to which an error cuts a key or value that it only has to identify.
const MaxErrorBytes = 64

// Quote formats a key or value for an error text. If it is longer than MaxErrorBytes, it is cut, and its length is
// added. A packed tuple is written as one.
func Quote(b []byte) string {
	if len(b) <= 4*MaxErrorBytes { // a part of a tuple could not be read
		if text, likely := recordtext.Tuple(b); likely {
			return text
		}
	}
	if len(b) <= MaxErrorBytes {
		return strconv.Quote(string(b))
	}
	return fmt.Sprintf("%q... (%d bytes)", b[:MaxErrorBytes], len(b))
}

// InvalidArgumentError says what is wrong with a request.
type InvalidArgumentError struct{ Reason string }

func (e *InvalidArgumentError) Error() string { return "locus: " + e.Reason }

// InternalError is a failure that has no type of its own. Reason is the text of the node's error.
type InternalError struct{ Reason string }

func (e *InternalError) Error() string { return "locus: internal error: " + e.Reason }

// AmbiguousError says that a command may or may not have taken effect, and may still do so later. It wraps the cause,
// for example the context's error.
type AmbiguousError struct{ Cause error }

func (e *AmbiguousError) Error() string {
	return fmt.Sprintf("locus: it is not known whether the command took effect: %v", e.Cause)
}
func (e *AmbiguousError) Unwrap() error { return e.Cause }

// WithoutEffect returns the error of a command that cannot have had an effect. That is the cause of an *AmbiguousError,
// and any other error as it is.
func WithoutEffect(err error) error {
	if unknown, ok := err.(*AmbiguousError); ok {
		return unknown.Cause
	}
	return err
}

// ConditionError says that the condition of a write did not hold, and what the key has instead.
type ConditionError struct {
	Key       []byte // user key in client errors, global key between nodes
	Exists    bool
	Value     []byte
	Timestamp hlc.Timestamp
	Expires   hlc.Timestamp // 0: never, or a node of an older release has answered
}

func (e *ConditionError) Error() string {
	if !e.Exists {
		return fmt.Sprintf("locus: condition failed: key %s does not exist", Quote(e.Key))
	}
	return fmt.Sprintf("locus: condition failed: key %s has a different value, written at %s", Quote(e.Key), e.Timestamp)
}

// ConflictError says that a key was written after a transaction had read it. The transaction did nothing.
type ConflictError struct {
	Key []byte // global key
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("locus: key %q was written after the transaction had read it", e.Key)
}

// OverloadedError says that a queue is full, that a node was too busy to run a guest, or that a request has waited too
// long for a locked key. Nothing was done.
type OverloadedError struct {
	What       string
	RetryAfter time.Duration
	Reason     string // if not empty, the cause, which is not load
}

func (e *OverloadedError) Error() string {
	if e.Reason != "" {
		return fmt.Sprintf("locus: %s; retry after %s", e.Reason, e.RetryAfter)
	}
	return fmt.Sprintf("locus: %s is overloaded; retry after %s", e.What, e.RetryAfter)
}

// DiskFullError says that a store with a replica of the range has less free disk space than it must keep. Until there
// is room, puts and read-write calls are refused. Nothing was done. A keyspace that is over its quota refuses the same
// requests with the same error.
type DiskFullError struct {
	Store uint64
	Free  int64 // bytes
	Limit int64 // bytes that must stay free, or the quota
	// Keyspace is the name of the keyspace that is over its quota. Store and Free are 0 then. Empty: a disk is nearly full.
	Keyspace string
}

func (e *DiskFullError) Error() string {
	if e.Keyspace != "" {
		return fmt.Sprintf("locus: keyspace %s is over its quota of %s: delete records, or have an administrator of the cluster "+
			"raise the quota (locus keyspace alter %[1]s --quota SIZE)", Text(e.Keyspace), units.Bytes(e.Limit))
	}
	return fmt.Sprintf("locus: the disk of store s%d is nearly full: %s are free, and %s must stay free (--min-free-bytes of that node)",
		e.Store, units.Bytes(e.Free), units.Bytes(e.Limit))
}

// ContinuationError says why a run can't be continued from a continuation: it was altered, belongs to another cluster
// or another run, or has expired.
type ContinuationError struct{ Reason string }

func (e *ContinuationError) Error() string {
	return "locus: the continuation can't be used: " + e.Reason
}

// TimestampUnavailableError says that data as of a timestamp can't be read from this replica, or at all. Oldest is
// the oldest timestamp that can be.
type TimestampUnavailableError struct {
	Timestamp hlc.Timestamp
	Oldest    hlc.Timestamp
	Reason    string
	// Elsewhere says that the replica's history is shorter than the retention window, so another replica of the range
	// may be able to serve the timestamp (see Refusals).
	Elsewhere bool
}

func (e *TimestampUnavailableError) Error() string {
	readable := e.Oldest.Prev().AddMillis(1) // a time has no counter, so it is rounded up
	return fmt.Sprintf("locus: data as of timestamp %s (%s) can't be read: %s; the oldest timestamp that can be read is %s (%s)",
		e.Timestamp, moment.Format(e.Timestamp), e.Reason, e.Oldest, moment.Format(readable))
}

// SpanUnavailableError says that part of a span could not be reached.
type SpanUnavailableError struct {
	Span  keys.Span
	Cause error
}

func (e *SpanUnavailableError) Error() string {
	return fmt.Sprintf("locus: span %s is unavailable: %v", e.Span, e.Cause)
}
func (e *SpanUnavailableError) Unwrap() error { return e.Cause }

// LimitError says which limit a request exceeds.
type LimitError struct {
	What  string // "key length", "value length", ...
	Limit int64
	Got   int64
	// Log has the last lines that the call of a function logged before it exceeded the limit, as FunctionError.Log.
	Log string
	// Advice says how to get below the limit. It is empty for most limits.
	Advice string
}

func (e *LimitError) Error() string {
	text := fmt.Sprintf("locus: %s is %d, more than the limit of %d", e.What, e.Got, e.Limit)
	if e.Advice != "" {
		text += ": " + e.Advice
	}
	return text
}

// FunctionError is an error that a function returned, or its trap. Nothing that the function did remains.
type FunctionError struct {
	Function string
	Code     int64
	Message  string
	// Log has the last lines that the call logged, up to 2 KiB, separated by line feeds.
	Log string
	// Data is JSON that the function has attached to the error, or empty.
	Data string
}

func (e *FunctionError) Error() string {
	return fmt.Sprintf("locus: function %q failed (%d): %s", e.Function, e.Code, e.Message)
}

// PermissionError says which key a function tried to access that its manifest does not allow. Nothing that the
// function did remains, and the data never reached its memory (I13). errors.Is(err, ErrPermission) holds.
type PermissionError struct {
	Function string
	Action   string   // "read", "write" or "send"
	Key      []byte   // user key or the start of a scan, cut at 64 bytes; for "send" the name of the function to call
	Prefixes [][]byte // the function may read, or write, only keys with these prefixes; empty: none. For "send", the functions
	Log      string   // the last lines that the call logged, as FunctionError.Log
	Keyspace string   // of Key, if the function is a procedure
	Reason   string   // for a function of an app, in place of Action, Key and Prefixes
}

func (e *PermissionError) Error() string {
	if e.Reason != "" {
		return fmt.Sprintf("locus: permission denied: function %q: %s", e.Function, e.Reason)
	}
	if verb, ok := strings.CutSuffix(e.Action, " keyspace"); ok { // Key and Prefixes are names of keyspaces
		return fmt.Sprintf("locus: permission denied: procedure %q may not %s the keyspace %q; it may %s %q",
			e.Function, verb, e.Key, verb, e.Prefixes)
	}
	if e.Action == "send" {
		return fmt.Sprintf("locus: permission denied: function %q may not send a call of function %q; it may send %s", e.Function, e.Key, calls(e.Prefixes))
	}
	may := "nothing"
	for i, p := range e.Prefixes {
		switch {
		case i == 0:
			may = fmt.Sprintf("keys that begin with %s only", Quote(p))
		default:
			may = fmt.Sprintf("%s or %s only", strings.TrimSuffix(may, " only"), Quote(p))
		}
	}
	key := Quote(e.Key)
	if e.Keyspace != "" {
		key += fmt.Sprintf(" of keyspace %q", e.Keyspace)
	}
	return fmt.Sprintf("locus: permission denied: function %q may not %s the key %s; it may %s %s", e.Function, e.Action, key, e.Action, may)
}

// calls describes the calls that a function may send.
func calls(functions [][]byte) string {
	if len(functions) == 0 {
		return "none"
	}
	return fmt.Sprintf("calls of %q only", functions)
}

// Is makes errors.Is(err, ErrPermission) hold.
func (e *PermissionError) Is(target error) bool { return target == ErrPermission }

// FuelError says which function reached which limit. Nothing that it did remains. errors.Is(err, ErrFuelExhausted)
// holds.
type FuelError struct {
	Function string
	Limit    uint64 // instructions; 0 if the limit of time was reached
	// Bound is the limit of time for one entry into a guest, including the host's work for it, or for one call of a
	// native function on a key; 0 if the limit of instructions was reached.
	Bound time.Duration
	// Step says what a range function was doing, as in "merging an accumulator of 4096 bytes"; empty for other functions.
	Step string
	// Log has the last lines that the call logged, as FunctionError.Log.
	Log string
	// OnKey says that Limit is the node's limit for calls on keys, which is lower than that of other calls.
	OnKey bool
}

func (e *FuelError) Error() string {
	text := fmt.Sprintf("locus: function %q was stopped at its time limit, %s", e.Function, e.Bound)
	if e.Limit > 0 {
		text = fmt.Sprintf("locus: function %q was stopped when it had used up its fuel, %d instructions", e.Function, e.Limit)
	}
	if e.Step != "" {
		text += ", while " + e.Step
	}
	if e.OnKey {
		text += "; if it needs more than a call on a key may use, make it a procedure or call it in optimistic mode"
	}
	return text
}

// Is makes errors.Is(err, ErrFuelExhausted) hold.
func (e *FuelError) Is(target error) bool { return target == ErrFuelExhausted }

// FunctionNotFoundError names a function or version that a node does not have.
type FunctionNotFoundError struct {
	Name    string
	Version uint32 // 0: any
	Node    string
	// Inactive says that the function has versions, but none of them is active, and the call named none.
	Inactive bool
	// Removed says that the version has existed, and was removed or pruned.
	Removed bool
}

func (e *FunctionNotFoundError) Error() string {
	if e.Inactive {
		return fmt.Sprintf("locus: function %q has no active version: activate one, or name a version in the call", e.Name)
	}
	if e.Removed {
		return fmt.Sprintf("locus: function %q version %d not found: it was removed, or pruned because it was old and unused; "+
			"register its module again", e.Name, e.Version)
	}
	v := ""
	if e.Version != 0 {
		v = fmt.Sprintf(" version %d", e.Version)
	}
	if e.Node == "" { // the cluster itself has none
		return fmt.Sprintf("locus: function %q%s not found", e.Name, v)
	}
	return fmt.Sprintf("locus: function %q%s not found on node %s", e.Name, v, e.Node)
}

// Route says where a range can be reached, as far as the sender knows.
type Route struct {
	Descriptor  *topology.Descriptor
	Leaseholder ids.StoreID // 0: not known
	Term        ids.Term    // the term in which Leaseholder led; the hint with the higher term is newer
	Bytes       uint64      // approximate
	Records     uint64      // approximate
	Requests    uint64      // approximate, per second; 0: none, or not known
	// Work is the CPU time that the range needs on its leaseholder in a second; 0: none, or not known.
	Work     time.Duration
	HotGroup string // the global key of a group that causes more than half of Work; empty: none
}

// RangeNotFoundError says that a store has no replica of a range. Routes, if set, say where to go instead.
type RangeNotFoundError struct {
	Range  ids.RangeID
	Routes []Route
}

func (e *RangeNotFoundError) Error() string {
	return fmt.Sprintf("locus: no replica of range %s here", e.Range)
}

// EpochMismatchError says that a request names other bounds than the range has, because a split has changed them.
// Routes has the current ranges of that span.
type EpochMismatchError struct {
	Range  ids.RangeID
	Routes []Route
}

func (e *EpochMismatchError) Error() string {
	return fmt.Sprintf("locus: the bounds of range %s have changed", e.Range)
}

// NotLeaseholderError says that a replica is not the leaseholder. Leaseholder is the store that is, if it is known.
type NotLeaseholderError struct {
	Range       ids.RangeID
	Leaseholder ids.StoreID
	Routes      []Route
}

func (e *NotLeaseholderError) Error() string {
	return fmt.Sprintf("locus: not the leaseholder of range %s", e.Range)
}

// RetryError says that a command has to be sent again with the same session and number. Either it did nothing, or the
// retry returns its result.
type RetryError struct{ Reason string }

func (e *RetryError) Error() string { return "locus: retry: " + e.Reason }

// KeyspaceNotFoundError names a keyspace that does not exist.
type KeyspaceNotFoundError struct {
	Name string
	// Replaced says that the operation was bound to a keyspace that is gone, and that another one has its name.
	Replaced bool
}

func (e *KeyspaceNotFoundError) Error() string {
	if e.Replaced {
		return fmt.Sprintf("locus: keyspace %q was replaced: it was restored, or dropped and created again", e.Name)
	}
	return fmt.Sprintf("locus: keyspace %q does not exist", e.Name)
}

// KeyspaceExistsError names a keyspace that already exists.
type KeyspaceExistsError struct{ Name string }

func (e *KeyspaceExistsError) Error() string {
	return fmt.Sprintf("locus: keyspace %q already exists", e.Name)
}

// JobExistsError names a job that exists with another definition.
type JobExistsError struct{ ID string }

func (e *JobExistsError) Error() string {
	return fmt.Sprintf("locus: job %q already exists with a different definition", e.ID)
}

// JobNotFoundError names a job that does not exist.
type JobNotFoundError struct{ ID string }

func (e *JobNotFoundError) Error() string { return fmt.Sprintf("locus: job %q does not exist", e.ID) }

// ClusterMismatchError says that a node got a request from a node or client of another cluster.
type ClusterMismatchError struct {
	Want string // the node's cluster
	Got  string // the caller's cluster
}

func (e *ClusterMismatchError) Error() string {
	return fmt.Sprintf("locus: node belongs to cluster %s, not %s", e.Want, e.Got)
}

// ClockOffsetError says that a timestamp was refused because it is too far ahead of the node's clock.
type ClockOffsetError struct {
	Remote, Local hlc.Timestamp
	Max           time.Duration
}

func (e *ClockOffsetError) Error() string {
	ahead := e.Remote.Sub(e.Local)
	text := fmt.Sprintf("locus: timestamp %s (%s) is %s ahead of the node's clock", e.Remote, e.Remote.Time().UTC().Format(time.RFC3339), ahead)
	if e.Max > 0 && ahead > e.Max {
		text += fmt.Sprintf(", more than the %s by which clocks may differ", e.Max)
	}
	return text
}

// UnavailableError says that no node could serve the request in time. Nothing was done.
type UnavailableError struct{ Reason string }

func (e *UnavailableError) Error() string { return "locus: unavailable: " + e.Reason }

// NotDriverError says that a node does not run the placement driver. Address is that of the node that may run it.
type NotDriverError struct{ Address string }

func (e *NotDriverError) Error() string { return "locus: this node does not run the placement driver" }

// DeadlineError stands for context.DeadlineExceeded on the wire, or for context.Canceled if Canceled is set.
type DeadlineError struct {
	Reason   string
	Canceled bool
}

func (e *DeadlineError) Error() string {
	if e.Canceled {
		return "locus: canceled: " + e.Reason
	}
	return "locus: deadline exceeded: " + e.Reason
}

// Is makes errors.Is hold for the context error that e stands for.
func (e *DeadlineError) Is(target error) bool {
	if e.Canceled {
		return target == context.Canceled
	}
	return target == context.DeadlineExceeded
}

// LogOf returns what a function logged before it failed, or before it reached a limit.
func LogOf(err error) string {
	var (
		failed    *FunctionError
		fuel      *FuelError
		limit     *LimitError
		forbidden *PermissionError
	)
	switch {
	case errors.As(err, &failed):
		return failed.Log
	case errors.As(err, &fuel):
		return fuel.Log
	case errors.As(err, &limit):
		return limit.Log
	case errors.As(err, &forbidden):
		return forbidden.Log
	}
	return ""
}
