package placement

import (
	"errors"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// Record is one key of the system keyspace. Key is a global key.
type Record struct{ Key, Value []byte }

// Records is the driver's durable state: the system range, with linearizable reads and conditional writes. Its methods
// start the work and return. They call done exactly once, at any time, possibly before they return. The driver starts
// no Write while another is under way.
type Records interface {
	// Load reads all records of a span.
	Load(span keys.Span, done func([]Record, error))
	// Write applies the mutations atomically if the conditions hold. All keys lie in the system range, which is never
	// split. A retry must not apply the mutations twice, so writes need a session. *api.OverloadedError and
	// *api.UnavailableError mean that nothing was written. Any other error ends the driver's term.
	Write(w *locuspb.WriteRequest, done func(error))
}

// Eraser deletes the records of dropped keyspaces by ordinary writes. Driver.Erase removes them from the files.
type Eraser interface {
	// Erase deletes up to limit keys of a span, and says whether keys are left. As far as the driver knows, the span
	// lies in one range. If it does not, Erase must fail. The rules for done are those of Records.
	Erase(span keys.Span, limit uint64, done func(more bool, err error))
}

// Options configure a Driver. Zero values are the defaults.
type Options struct {
	ClusterID string
	// Self is the node that the driver runs on, with its StoreId. In a new cluster the driver records it as the first
	// member.
	Self    *locuspb.NodeInfo
	Records Records
	Eraser  Eraser
	// Now is a monotonic clock; only differences count. It must not jump, because silence is measured with it. Awake
	// makes a clock that leaves out the time in which the process was stopped.
	Now func() time.Duration
	// Clock is the node's clock, which dates erasures. Without it, they cover only what precedes the last heartbeat.
	Clock *hlc.Clock
	// EraseJobs has the jobs that had ended by a timestamp removed, and reports whether they are gone. It must not block, and may be nil.
	EraseJobs func(by hlc.Timestamp) bool

	// SuspectAfter is the silence after which a node is suspect and gets no new replicas and leases. Default 5 s.
	SuspectAfter time.Duration
	// LeaseLength is the longest time for which a leaseholder serves reads without hearing from its followers.
	LeaseLength time.Duration
	// DeadAfter is the silence after which a node's replicas are replaced. A shorter time repairs sooner, but copies
	// data needlessly when a node merely restarts. Default 5 min.
	DeadAfter time.Duration
	// Grace is for how long drivers must have served before any node is declared dead. Default 10 s.
	Grace time.Duration
	// OperatorTimeout is how long an operator may be without effect before the driver gives it up and plans afresh.
	// Default 5 s.
	OperatorTimeout time.Duration
	// LeaseCooldown is for how long balancing leaves a lease where it is after it was moved. Default 10 s; 6 times as
	// long after a transfer that a user asked for.
	LeaseCooldown time.Duration
	// PlanInterval is the shortest time between two plans. Default 100 ms.
	PlanInterval time.Duration
	// BusyReportInterval is the time after which nodes are asked to report again while operators or other work are
	// under way. Default 100 ms.
	BusyReportInterval time.Duration
	// DropDelay is the time between dropping a keyspace and deleting its data, in which nodes learn of the drop.
	// Default 5 s.
	DropDelay time.Duration
	// EraseLimit is the largest number of keys that one step of deletion takes. Default 4,096, which is
	// the most that a range deletes in one command.
	EraseLimit uint64
	// IDBatch is how many range ids one record write reserves. Default 64.
	IDBatch uint64
	Limits  Limits

	// OnLost, if set, is called once when the driver can't continue. The owner then drops it, and makes another if this
	// node still leads the system range.
	OnLost func(error)
	// OnOperator, if set, is called with each operator when it is planned. The callback must not change the operator.
	OnOperator func(*locuspb.Operator)
	// OnRefused, if set, is called with the reason when a range's leaseholder refuses an operator; if the reason
	// repeats, it is called for the first refusal only. The callback must not change the operator.
	OnRefused func(op *locuspb.Operator, reason error)
	// OnAwaited, if set, is called when a caller begins to wait for a new keyspace, for an operator, or until all
	// nodes have learned of a change. Each of these needs the nodes' next heartbeats, so the owner may ask for them.
	OnAwaited func()
	// OnNotice, if set, is called once for each event that an operator should know of. The callback must not change the
	// stores.
	OnNotice func(Notice)
}

// Validate returns an error if an option is missing or contradicts another.
func (o *Options) Validate() error {
	switch {
	case o.ClusterID == "":
		return errors.New("placement: ClusterID is missing")
	case o.Self.GetNodeId() == "" || o.Self.GetStoreId() == 0:
		return errors.New("placement: Self needs a node id and a store id")
	case o.Records == nil || o.Eraser == nil || o.Now == nil:
		return errors.New("placement: Records, Eraser and Now are needed")
	case o.SuspectAfter < 0 || o.DeadAfter < 0 || o.Grace < 0:
		return errors.New("placement: SuspectAfter, DeadAfter and Grace must not be negative")
	}
	d := o.withDefaults()
	if d.DeadAfter < d.SuspectAfter {
		return errors.New("placement: DeadAfter must not be shorter than SuspectAfter")
	}
	return nil
}

func (o Options) withDefaults() Options {
	def(&o.DeadAfter, 5*time.Minute)
	def(&o.SuspectAfter, min(5*time.Second, o.DeadAfter))
	def(&o.Grace, 10*time.Second)
	def(&o.OperatorTimeout, 5*time.Second)
	def(&o.LeaseCooldown, 10*time.Second)
	def(&o.PlanInterval, 100*time.Millisecond)
	def(&o.BusyReportInterval, 100*time.Millisecond)
	def(&o.DropDelay, 5*time.Second)
	def(&o.EraseLimit, 4096)
	def(&o.IDBatch, 64)
	o.Limits = o.Limits.withDefaults()
	return o
}

// Bounds on queues, on the size of requests and answers, and on pauses after failures.
const (
	maxJobs     = 1024 // record writes in the queue
	maxWaiters  = 1024 // callers waiting for a keyspace, a split or a transfer
	maxIDs      = 4096 // ids of one allocation
	maxSplits   = 4096 // first ranges of one keyspace
	maxRunning  = 4096 // operators under way, from which on no more are planned
	maxReplicas = 7
	maxGone     = 64 // gone replicas named in one answer
	maxBackoff  = time.Minute
	keptFor     = time.Minute // for how long the driver leaves a replica alone after its removal was refused
	// leftFor is for how long balancing does not bring a range back to a store from which it has moved (rule L40).
	leftFor = 30 * time.Minute
	// transferRefusal is the pause after a lease transfer that failed or was refused. It is short, because a target
	// that was not heard from or lacked a part of the log is usually ready a moment later.
	transferRefusal = 500 * time.Millisecond
	// maxRefusal bounds the pause between attempts that a range refuses: the obstacle may be gone, or a repair be due.
	maxRefusal = 10 * time.Second
)
