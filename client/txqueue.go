package client

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
)

const (
	// yieldAfter is how long a run waits for a key before it lets older transactions take its other reservations. It
	// bounds the duration of a deadlock.
	yieldAfter = 10 * time.Millisecond
	// longestWait is how long one get waits in a key's queue. The next one has the same age, and so the same position.
	longestWait = time.Second
	// After reserveAllAfter conflicts a transaction reserves all keys that it gets, up to reserveAllUpTo of them.
	// Otherwise one that reads many keys could conflict on a different one in every run. One that only reads does so
	// sooner (rule T27).
	reserveAllAfter = 3
	reserveAllUpTo  = 1024
)

// claim is a read of a global key, with the reservation that it asks for. See locuspb.Reserve.
type claim struct {
	key            []byte
	always, shared bool
	proposed       locuspb.Reserve_Proposed
	end            []byte // extends the reservation to a span
	brief          bool   // it is for a validated read, which needs no value
}

// claimOf chooses the reservation for a plain read at a call site.
func (tx *Tx) claimOf(key []byte, at site) claim {
	at = at.in(key)
	tx.sites = append(tx.sites, siteRead{at, key})
	if written, ok := tx.t.busy[string(key)]; ok {
		return claim{key: key, always: true, shared: !written}
	}
	all := (tx.t.readOnly || tx.t.conflict.Tries >= reserveAllAfter) && len(tx.sites) <= reserveAllUpTo
	return claim{key: key, always: all, shared: tx.t.readOnly || tx.db.hints.onlyReads(at)}
}

// sortForQueues puts global keys into the order in which they are reserved: by key within each keyspace, and the
// keyspaces as the caller has listed them. Programs tend to visit keyspaces in one order, such as parents before
// children, whether with one read or several. The order of their IDs is arbitrary, and would cause deadlocks.
func sortForQueues(global [][]byte) {
	place := make(map[ids.KeyspaceID]int)
	for i, key := range slices.Backward(global) {
		id, _ := keys.KeyspaceOf(key)
		place[id] = i
	}
	slices.SortFunc(global, func(a, b []byte) int {
		x, _ := keys.KeyspaceOf(a)
		y, _ := keys.KeyspaceOf(b)
		if x != y {
			return cmp.Compare(place[x], place[y])
		}
		return bytes.Compare(a, b)
	})
}

// acquire reads keys, each when it is the run's turn. The claims are in the order of sortForQueues.
//
// It tries all keys at once. If one is taken, it gives back the reservations that follow it and waits for that key alone,
// so two calls with the same order never deadlock each other. It keeps the values that needed no reservation: they rarely
// change during the wait, and the whole queue would wait while the run reads them again.
func (tx *Tx) acquire(claims []claim) (answers []*locuspb.Response, err error) {
	if tx.t.readOnly && len(claims) > 1 && !slices.ContainsFunc(claims, func(c claim) bool { return !c.shared }) {
		return tx.acquireUnordered(claims)
	}
	answers = make([]*locuspb.Response, len(claims))
	for i, window := 0, getsAtOnce; i < len(claims); i++ {
		if answers[i] != nil {
			continue
		}
		end := min(i+window, len(claims))
		window = min(2*window, getsAtOnce)
		if slices.Contains(answers[i+1:end], nil) {
			if err := tx.tryAll(claims[i:end], answers[i:end]); err != nil {
				return nil, err
			}
			taken := slices.Index(answers[i:end], nil)
			if taken < 0 {
				continue
			}
			i, window = i+taken, max((end-i)/2, 2) // keeps the number of discarded reads linear
		}
		if answers[i], err = tx.await(claims[i]); err != nil {
			return nil, err
		}
	}
	return answers, nil
}

// acquireUnordered is acquire for a transaction that only reads. It keeps all keys that are free, and then waits for the
// others. Among hundreds of busy keys some are always taken, so giving keys back would read most of them several times.
// If it deadlocks with a younger writer, it takes that writer's reservation (rule T20), but causes it no conflict.
func (tx *Tx) acquireUnordered(claims []claim) ([]*locuspb.Response, error) {
	answers, err := tx.ask(claims, 0)
	if err != nil {
		return nil, err
	}
	for i, resp := range answers {
		if resp.GetGet().GetReserved() {
			tx.hold(claims[i].key)
		}
	}
	for i, resp := range answers {
		if resp.GetGet().GetQueued() {
			if answers[i], err = tx.await(claims[i]); err != nil {
				return nil, err
			}
		}
	}
	return answers, nil
}

// tryAll reads the keys that have no answer yet, without waiting. It leaves those without one that are taken, and those
// behind the first of them that need a reservation.
func (tx *Tx) tryAll(claims []claim, answers []*locuspb.Response) error {
	open := make([]claim, 0, len(claims))
	for i, c := range claims {
		if answers[i] == nil {
			open = append(open, c)
		}
	}
	got, err := tx.ask(open, 0)
	if err != nil {
		return err
	}
	var surplus [][]byte
	taken := false
	for i, c := range claims {
		if answers[i] != nil {
			continue
		}
		switch g := got[0].GetGet(); {
		case g.GetQueued():
			taken = true
		case g.GetReserved() && taken:
			surplus = append(surplus, c.key)
		case g.GetReserved():
			tx.hold(c.key)
			fallthrough
		default:
			answers[i] = got[0]
		}
		got = got[1:]
	}
	tx.reserved.send(locuspb.ReservationRequest_RELEASE, surplus)
	return nil
}

// await reads one key, and waits for it as long as the transaction may.
func (tx *Tx) await(c claim) (*locuspb.Response, error) {
	began, limit := time.Now(), budget(tx.ctx, tx.db.o.Timeout)
	wait := longestWait
	if tx.reserved.sample() != nil {
		wait = yieldAfter
	}
	for first := true; ; first, wait = false, longestWait {
		// The answer has to arrive before the deadline, or contention could not be told from an outage.
		answers, err := tx.ask([]claim{c}, max(min(wait, (limit-time.Since(began))/2), time.Millisecond))
		if err != nil {
			return nil, err
		}
		g := answers[0].GetGet()
		tx.db.contention.waited.Add(g.GetWaitedUs() * int64(time.Microsecond))
		if first && (g.GetQueued() || g.GetWaitedUs() > 0) {
			tx.db.contention.waits.Add(1)
			tx.t.conflict.Keyspace, tx.t.conflict.Key = tx.userKey(c.key)
		}
		if !g.GetQueued() {
			tx.reserved.renewAs(locuspb.ReservationRequest_RENEW)
			if g.GetReserved() {
				tx.hold(c.key)
			}
			return answers[0], nil
		}
		if time.Since(began) >= limit {
			return nil, tx.readError(c.key, tx.t.expire("the key is reserved by other transactions"))
		}
		tx.reserved.renewAs(locuspb.ReservationRequest_YIELD)
	}
}

func (tx *Tx) hold(key []byte) {
	tx.t.queues = true
	tx.reserved.add(tx.ctx, key)
}

// ask sends one get for each claim.
func (tx *Tx) ask(claims []claim, wait time.Duration) (answers []*locuspb.Response, err error) {
	global, held := convert(claims, func(c claim) []byte { return c.key }), tx.reserved.sample()
	ops := gets(tx.ctx, global, nil, withValues)
	for i, c := range claims {
		ops[i].Request.GetGet().NoValue = c.brief
		ops[i].Request.GetGet().Reserve = &locuspb.Reserve{
			Txn: tx.reserved.txn, Always: c.always, Shared: c.shared, WaitMs: wait.Milliseconds(), Held: held,
			End: c.end, Brief: c.brief,
			// A run that has read one proposed write must not miss the other writes of that commit.
			Proposed: c.proposed, IfWritten: len(tx.proposed) > 0,
		}
	}
	err = tx.db.doMany(tx.ctx, ops, func(d *clientcore.Done) { answers = append(answers, d.Response) })
	if err != nil {
		tx.reserved.send(locuspb.ReservationRequest_RELEASE, global) // some may be reserved, or still in a queue
		return nil, tx.readError(global[len(answers)], tx.public(err))
	}
	return answers, nil
}

// readError adds a global key to the error of its read.
func (tx *Tx) readError(global []byte, err error) error {
	if isKeyspaceNotFound(err) {
		return err
	}
	return fmt.Errorf("%w (reading %s)", err, keyText(tx.userKey(global)))
}

func keyText(keyspace string, key []byte) string {
	return fmt.Sprintf("key %s of keyspace %s", api.Quote(key), api.Quote([]byte(keyspace)))
}

// reserveSpan prepares a scan. Spans have no reservations, so it reserves the keys in the span on which earlier runs
// have conflicted. Consumers of a queue conflict on a different key each time, so they reserve the span's start as well.
func (tx *Tx) reserveSpan(span keys.Span) error {
	var claims []claim
	for key, written := range tx.t.busy {
		if span.Contains([]byte(key)) {
			claims = append(claims, claim{key: []byte(key), always: true, shared: !written})
		}
	}
	if tx.db.hints.isQueue(span.Start, tx.db.driver.Now()) {
		resp, err := tx.await(claim{key: span.Start, always: true})
		if err != nil {
			return err
		}
		if resp.GetGet().GetWaitedUs() > 0 {
			tx.db.hints.markQueue(span.Start, tx.db.driver.Now())
		}
	}
	slices.SortFunc(claims, func(a, b claim) int { return bytes.Compare(a.key, b.key) })
	_, err := tx.acquire(claims)
	return err
}

// noteConflict makes later runs reserve a global key or, after a run without writes, all keys that it has read with it.
//
// Rule T27: Read-only transactions reserve what they read.
// After a conflict in a run without writes, the next run takes shared reservations on the keys that it gets, and on the
// records of the scan that conflicted, up to 1,024 of each. A procedure whose keyspaces are all read-only reserves its
// gets from the first run. Younger writers then wait (rule T18), so only an older transaction, a lost reservation or a
// key without one causes another run. The reads are still validated (rule T14).
//
// Without it: a reader of many busy keys conflicts on a different one in every run.
//
// Also enforced in server/internal/compute/procedure/runner.go (isReadOnly).
//
// Tests: TestT27AReaderFinishesBesideWritersOfManyKeys in internal/suites/goclient;
// TestT27AReadOnlyProcedureReservesInItsFirstRun in internal/suites/cluster.
func (tx *Tx) noteConflict(key []byte) {
	t, written := tx.t, tx.written[string(key)] != nil
	if t.busy == nil {
		t.busy = make(map[string]bool)
	}
	t.busy[string(key)] = t.busy[string(key)] || written
	t.readOnly = len(tx.written) == 0
	for _, s := range tx.scans {
		if t.readOnly && s.span.Contains(key) {
			t.markBusy(s.records)
		}
		writesIt := func(m *locuspb.Mutation) bool { return s.whole.Contains(m.Key) }
		if s.span.Contains(key) && slices.ContainsFunc(tx.request.Mutations, writesIt) {
			tx.db.hints.markQueue(s.whole.Start, tx.db.driver.Now())
		}
	}
	t.conflict.Tries++
	t.conflict.Keyspace, t.conflict.Key = tx.userKey(key)
	tx.db.contention.conflicts.Add(1)
}

// markBusy makes later runs reserve the records of a scan.
func (t *transaction) markBusy(records []*locuspb.Read) {
	for _, r := range records {
		if _, known := t.busy[string(r.Key)]; !known && len(t.busy) < reserveAllUpTo {
			t.busy[string(r.Key)] = false
		}
	}
}
