package client

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// Limits of a transaction. Its writes are counted like those of a Batch, up to MaxBatchBytes.
const (
	// MaxTxReads limits the sum of gets, scans and scanned records, and MaxTxReadBytes the size of their keys.
	MaxTxReads     = api.MaxTransactionReads
	MaxTxReadBytes = api.MaxTransactionReadBytes
	// MaxTxRanges limits the number of ranges that a writing transaction reads or writes.
	MaxTxRanges = api.MaxTransactionRanges
)

// Transact runs f as a transaction over any keys of any keyspaces. Its writes commit atomically and exactly once. It
// returns the commit timestamp, a timestamp at which all reads were valid if f only read, or 0 if f did neither.
//
// Transactions are strictly serializable, together with all other writes, calls and linearizable reads: each takes effect at one
// moment between the call and the return. Snapshots, watches and range functions show all of a transaction or nothing.
//
// Nothing is locked while f runs. If data that f read changes before the commit, f is retried, so it must have no side
// effects outside tx and must reset what it collects. An attempt that will be retried may see inconsistent data, or a
// write of a busy key that is never committed, but its outcome is discarded. If f returns an error, nothing is written,
// and Transact returns the error only if the reads were consistent (for failed reads see Tx). Transact gives up after
// three attempts that exceed a limit, and does not recover panics.
//
// Transactions take turns on busy keys. A read of a key that has had conflicts waits in a queue, oldest transaction first,
// and reserves the key as Tx.GetForUpdate does. A read-only transaction reserves up to 1,024 keys after its first
// conflict. It can still starve if it reads more, takes over a second, or scans a span into which others keep
// inserting; use View for those.
//
// If ctx ends after a conflict, or its deadline passes after a wait, the error is a *ConflictError. Without a deadline,
// retries and waits stop after Options.Timeout.
//
// The other errors are those of Put. After an *AmbiguousError the transaction may have committed. To be able to repeat
// it safely, even after a restart of the program, use TransactOnce.
//
// For keys that many transactions read and write, Tx.Add or a procedure (see Keyspace.Home) is faster.
func (db *DB) Transact(ctx context.Context, f func(tx *Tx) error) (Timestamp, error) {
	return raw{db}.Transact(ctx, rawclient.TxOptions{}, f)
}

// Transact is DB.Transact with options.
func (r raw) Transact(ctx context.Context, o rawclient.TxOptions, f func(tx *Tx) error) (_ Timestamp, err error) {
	if f == nil {
		return 0, &InvalidArgumentError{Reason: "the transaction has no function"}
	}
	if idempotency.From(ctx) != nil {
		return 0, &InvalidArgumentError{Reason: "a transaction with an idempotency key needs a home: use TransactOnce"}
	}
	ctx, trace := r.db.startTrace(ctx, "transact", nil, "")
	defer func() { trace.end(err) }()
	t := newTransaction(ctx, r.db, o)
	for {
		at, err := t.run(ctx, f)
		switch {
		case t.contended() && (t.expired && errors.Is(err, context.DeadlineExceeded) || isTimeUp(ctx, err)):
			return 0, t.giveUp(err)
		case err != errRunAgain:
			return at, err
		}
		if err := t.pause(ctx); err != nil {
			return 0, t.giveUp(err)
		}
		if trace != nil {
			traceRetry(ctx, time.Now(), api.CodeConflict)
		}
	}
}

// maxRunsOverLimit is how many runs may exceed a limit. One that has seen two states may do so by mistake (rule T14), but a
// transaction that is too large and reads a busy key must not take until its deadline to say so.
const maxRunsOverLimit = 3

// errRunAgain ends a run of a transaction's function whose outcome does not count.
var errRunAgain = errors.New("locus: the transaction has to run again")

// ConflictError says that a transaction ran out of time while it retried or waited for a busy key. Nothing was written.
//
// To avoid an ambiguous outcome, such a transaction starts no commit in the last tenth of its time, or in the last 500
// ms if that is shorter.
type ConflictError struct {
	Keyspace string
	Key      []byte // of the last conflict or wait
	Tries    int    // that had a conflict; 0 if the transaction only waited, or ran on a node
	Cause    error  // why there was no further try; the context's error, for example
}

func (e *ConflictError) Error() string {
	if e.Tries == 0 {
		return fmt.Sprintf("locus: the transaction did not commit: it waited for other transactions on %s; then: %s",
			keyText(e.Keyspace, e.Key), e.Cause)
	}
	tries := fmt.Sprintf("%d tries", e.Tries)
	if e.Tries == 1 {
		tries = "one try"
	}
	return fmt.Sprintf("locus: the transaction did not commit: in %s it conflicted with other writes, most recently on %s; then: %s",
		tries, keyText(e.Keyspace, e.Key), e.Cause)
}

// Unwrap returns Cause.
func (e *ConflictError) Unwrap() error { return e.Cause }

// transaction is one call of Transact.
type transaction struct {
	db *DB
	o  rawclient.TxOptions
	// id, age and runs make the locuspb.Txn of each run.
	id   [16]byte
	age  uint64
	runs uint32
	// busy has the global keys that it reserves because of conflicts, and whether it wrote them.
	busy map[string]bool
	// readOnly is set if it is a procedure that cannot write, or if the run with the last conflict wrote nothing.
	readOnly bool
	// queues is set once a leaseholder has granted a reservation. Older nodes never do.
	queues bool
	// readsAdds makes Add read the key and compute the sum in the client.
	readsAdds bool
	// commitTime is the time that must be left for a commit after contention. expired is set by expire.
	commitTime time.Duration
	expired    bool
	// conflict is the last one, and since the time of the first.
	conflict ConflictError
	since    time.Time
	// discarded is the error of the run that had the last conflict; nil: it had none.
	discarded error
	// overLimit counts the runs that have exceeded a limit.
	overLimit int
	// gone has the keyspaces that were dropped while it ran.
	gone []ids.KeyspaceID
}

func newTransaction(ctx context.Context, db *DB, o rawclient.TxOptions) *transaction {
	t := &transaction{
		db: db, o: o, readOnly: o.ReadOnly, readsAdds: o.DryRun != nil, age: uint64(db.driver.Clock()),
		commitTime: min(budget(ctx, db.o.Timeout)/10, maxCommitTime),
	}
	binary.LittleEndian.PutUint64(t.id[:], rand.Uint64())
	binary.LittleEndian.PutUint64(t.id[8:], rand.Uint64())
	return t
}

// maxCommitTime bounds transaction.commitTime. A commit that is sent just before the deadline has an unknown outcome,
// so a transaction that has lost its time to contention gives up a little earlier instead.
const maxCommitTime = 500 * time.Millisecond

const tooLateToCommit = "too little time was left to commit"

// contended reports whether the transaction has had a conflict, or has waited for a reservation.
func (t *transaction) contended() bool { return t.conflict.Key != nil }

// expire ends a contended transaction whose context may still be alive, and returns the cause.
func (t *transaction) expire(reason string) error {
	t.expired = true
	return &DeadlineError{Reason: reason}
}

// run runs the function once, and commits or checks what it has done.
func (t *transaction) run(ctx context.Context, f func(*Tx) error) (Timestamp, error) {
	tx := &Tx{ctx: ctx, db: t.db, t: t, got: make(map[string]Item), written: make(map[string]*locuspb.Mutation)}
	tx.learns = t.db.contention.conflicts.Load() > 0 || t.db.contention.waits.Load() > 0
	t.runs++
	tx.request.Txn = &locuspb.Txn{Id: t.id[:], Age: t.age, Run: t.runs}
	tx.reserved.driver, tx.reserved.txn = t.db.driver, tx.request.Txn
	defer tx.reserved.release()
	err := tx.call(f)
	if err == nil && tx.learns {
		t.db.hints.learn(tx.sites, tx.written)
	}
	var (
		at      Timestamp
		changed []byte
	)
	if tx.dropped == 0 { // otherwise the run is repeated, so it must not commit, even if the function has ignored the error
		if at, changed, err = tx.conclude(err); changed == nil && len(tx.proposed) > 0 {
			changed, err = tx.confirmRefusal(err)
		}
	}
	if tx.overLimit {
		t.overLimit++
	}
	switch {
	case tx.dropped != 0:
		t.gone = append(t.gone, tx.dropped) // another keyspace may have its name
		return 0, errRunAgain
	case tx.overLimit && t.overLimit >= maxRunsOverLimit:
		return 0, err
	case changed != nil:
		t.discarded = err
		tx.noteConflict(changed)
		return 0, errRunAgain
	case err != nil:
		return 0, err
	}
	return at, nil
}

// conclude commits a run whose function has returned outcome, or checks its reads. If changed is not nil, it is the global key of
// a conflict, and the other results don't count.
func (tx *Tx) conclude(outcome error) (at Timestamp, changed []byte, err error) {
	if tx.failed != nil {
		changed, err = tx.checkFailure(outcome)
		return 0, changed, err
	}
	wrote := outcome == nil && len(tx.request.Mutations)+len(tx.request.Messages) > 0
	if wrote && tx.t.o.DryRun != nil {
		outcome, wrote = tx.t.o.DryRun(tx.ctx, &tx.request), false
	}
	if wrote {
		switch at, outcome = tx.commit(); e := outcome.(type) {
		case *api.ConflictError:
			return 0, e.Key, nil
		case *InvalidArgumentError:
			if len(tx.adds) > 0 {
				// Either the cluster is too old for adds, or a sum is invalid, perhaps because of inconsistent reads
				// (rule T14). A run that reads the keys handles both cases.
				tx.t.readsAdds, outcome = true, errRunAgain
			}
			return 0, nil, outcome
		case *ConditionError:
		case *LimitError:
			tx.overLimit = true
		default:
			return at, nil, outcome
		}
	}
	// The outcome may rest on reads that were never true together (rule T14).
	if at, changed, err = tx.check(wrote); err != nil {
		return 0, nil, quoting(err, unchecked, outcome)
	}
	return at, changed, outcome
}

// checkFailure is check for a run in which a read or a write has failed. A run that has seen two states may have made a wrong key of
// them, named a keyspace that was gone, or exceeded a limit (rule T14). Other failures, such as deadlines, end the transaction at once.
func (tx *Tx) checkFailure(outcome error) (changed []byte, err error) {
	missing := errors.As(tx.failed, new(*KeyspaceNotFoundError))
	tx.overLimit = errors.As(tx.failed, new(*LimitError))
	if missing || tx.overLimit || errors.As(tx.failed, new(*InvalidArgumentError)) {
		_, changed, err = tx.check(missing)
	}
	if changed != nil && outcome != tx.failed {
		outcome = quoting(tx.failed, thenReturned, outcome)
	} else {
		outcome = afterFailure(tx.failed, outcome)
	}
	if err != nil {
		return nil, quoting(err, unchecked, outcome)
	}
	return changed, outcome
}

// afterFailure returns the error of a transaction in which an operation has failed. The function's own error counts only
// if it wraps the failure. Otherwise it may have taken a failed read for a missing record.
func afterFailure(failed, outcome error) error {
	if errors.Is(outcome, failed) {
		return outcome
	}
	return quoting(failed, thenReturned, outcome)
}

const thenReturned = "after this failure, the function of the transaction returned"

// unchecked introduces the error of a run whose check has failed.
const unchecked = "while checking the reads of a try that had failed with"

// quoting adds another error, if there is one, to the message of err. Nobody may act on it, so it is not wrapped.
func quoting(err error, introduction string, other error) error {
	if other == nil {
		return err
	}
	return fmt.Errorf("%w (%s: %s)", err, introduction, other.Error())
}

// pause waits before the next run, for a random time that doubles with each conflict. Transactions that queue
// for their keys need no backoff.
func (t *transaction) pause(ctx context.Context) error {
	const first, longest = 500 * time.Microsecond, 100 * time.Millisecond
	if t.since.IsZero() {
		t.since = time.Now()
	}
	if _, limited := ctx.Deadline(); !limited && time.Since(t.since) > t.db.o.Timeout {
		return &DeadlineError{Reason: fmt.Sprintf("Options.Timeout of %s has passed", t.db.o.Timeout)}
	}
	if t.queues {
		return transport.ContextError(ctx)
	}
	if retry.Sleep(ctx, rand.N(min(first<<min(t.conflict.Tries, 10), longest))) != nil {
		return transport.ContextError(ctx)
	}
	return nil
}

// isTimeUp says whether err tells of the end of ctx, and of nothing that may have happened. A request notices the deadline before
// the context does.
func isTimeUp(ctx context.Context, err error) bool {
	if err == nil || errors.As(err, new(*AmbiguousError)) {
		return false
	}
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) && errors.Is(err, context.DeadlineExceeded) {
		return true
	}
	return errors.Is(err, ctx.Err())
}

// giveUp returns the error of a transaction that has no more time.
func (t *transaction) giveUp(cause error) error {
	if !t.contended() || t.conflict.Tries == 0 && errors.Is(cause, context.Canceled) {
		return cause
	}
	t.conflict.Cause = quoting(cause, "the try with the last conflict had failed with", t.discarded)
	return &t.conflict
}

// commit sends what the run has read and written. A conflict is an *api.ConflictError.
func (tx *Tx) commit() (Timestamp, error) {
	if err := transport.ContextError(tx.ctx); err != nil {
		return 0, err
	}
	if tx.t.contended() && budget(tx.ctx, unlimited) < tx.t.commitTime {
		return 0, tx.t.expire(tooLateToCommit)
	}
	tx.chooseAnchor()
	tx.separateAdds()
	for _, key := range slices.Sorted(maps.Keys(tx.got)) {
		tx.request.Reads = append(tx.request.Reads, message.ReadOf([]byte(key), uint64(tx.got[key].Timestamp), tx.proposed[key]))
	}
	for _, s := range tx.scans {
		tx.request.Reads = append(tx.request.Reads, s.reads()...)
	}
	resp, err := tx.send()
	switch e := err.(type) {
	case nil:
		tx.reserved.committed(tx.got)
		return Timestamp(resp.Timestamp), nil
	case *ConditionError:
		for _, c := range tx.request.Conditions {
			if bytes.Equal(c.Key, e.Key) && e.failedBy(c) {
				e.Want = conditionOf(c)
			}
		}
		e.Keyspace, e.Key = tx.userKey(e.Key)
		if e.Exists {
			e.Current.Key = e.Key
		}
	case *KeyspaceNotFoundError:
		err = tx.public(err)
	}
	return 0, err
}

// send sends the commit.
func (tx *Tx) send() (*locuspb.Response, error) {
	if commit := tx.t.o.Commit; commit != nil {
		return commit(tx.ctx, &tx.request)
	}
	req := &locuspb.Request{Op: &locuspb.Request_Transact{Transact: &tx.request}}
	if len(tx.request.Messages) > 0 {
		req.Op = &locuspb.Request_TransactSends{TransactSends: &tx.request}
	} else if len(tx.request.Adds) > 0 {
		req.Op = &locuspb.Request_TransactAdds{TransactAdds: &tx.request}
	}
	return tx.db.run(tx.ctx, nil, req, nil)
}

// check returns a timestamp at which all that the run has read was so, or a key for which it was not. With refused a condition has
// failed, or a keyspace was missing, which counts as a read.
//
// Rule T14: A callback's result is based on a consistent state.
// If the callback made more than one read and then failed or wrote nothing, the client validates its reads at a fresh
// timestamp, and runs it again if they have changed. This includes failures from invalid arguments, missing keyspaces
// and limits. The third attempt that exceeds a limit ends the transaction, so that an oversized transaction on hot keys
// does not keep retrying. In several ranges, missing keys and spans are also validated by their history, as in rule C24.
//
// Without it: the callback reads one account before a transfer and the other after it, and reports that money is
// missing.
//
// Tests: TestTransactIgnoresReadsThatWereNeverTrueTogether, TestTransactChecksAScanOfSeveralRanges,
// TestTransactRepeatsAMistakeOfATornRun, TestC24ARecordThatComesAndGoes in internal/suites/goclient.
func (tx *Tx) check(refused bool) (at Timestamp, changed []byte, err error) {
	if changed, err = tx.confirm(); changed != nil || err != nil { // afterwards all reads are of committed records
		return 0, changed, err
	}
	reads := len(tx.got) + len(tx.scans)
	if reads == 0 || reads == 1 && !refused && !tx.mustCheck {
		return tx.readAt, nil, nil
	}
	got := lists.Map(slices.Sorted(maps.Keys(tx.got)), func(key string) []byte { return []byte(key) })
	if err := tx.readAssumed(got); err != nil {
		return 0, nil, tx.public(err)
	}
	now, at, err := tx.readAgain(got)
	if err != nil {
		return 0, nil, tx.public(err)
	}
	for i, resp := range now {
		if Timestamp(resp.GetGet().GetTimestamp()) != tx.got[string(got[i])].Timestamp {
			return 0, got[i], nil
		}
	}
	for _, s := range tx.scans {
		if changed, err = s.changedAt(tx.ctx, at); changed != nil || err != nil {
			if isKeyspaceNotFound(err) {
				tx.noteDropped(s.layout.ID)
			}
			return 0, changed, err
		}
	}
	if changed, err = tx.cameAndWent(got, now, at); changed != nil || err != nil {
		return 0, changed, tx.public(err)
	}
	return at, nil, nil
}

// readAgain gets global keys at a timestamp that is fresh for them and for the run's scans, and ends the run's
// reservations. For a few keys, that usually takes one round (rule C15).
func (tx *Tx) readAgain(global [][]byte) (answers []*locuspb.Response, at Timestamp, err error) {
	ctx, db := tx.ctx, tx.db
	var spans []keys.Span
	for _, s := range tx.scans {
		if !s.span.Empty() {
			spans = append(spans, s.span)
		}
	}
	if len(spans) == 0 && len(global) <= fewKeys {
		seen := max(db.driver.Token(), tokenOf(ctx))
		if answers, err = db.getLatest(ctx, global, withoutValues); err != nil {
			return nil, 0, err
		}
		tx.reserved.release()
		at, err = db.align(ctx, global, answers, seen, withoutValues)
		return answers, at, err
	}
	if at, err = db.freshForReads(ctx, global, spans); err != nil {
		return nil, 0, err
	}
	tx.reserved.release() // writes above the timestamp do not affect the check
	answers, err = db.answersTo(ctx, gets(ctx, global, snapshotAt(at), withoutValues))
	return answers, at, err
}
