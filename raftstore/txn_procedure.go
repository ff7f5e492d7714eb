package raftstore

import "github.com/locuskv/locus/api/locuspb"

// A procedure that leaves its home range (eval_home.go) runs outside the store, which sees only its commits: transactions
// that are anchored at the procedure's home, and carry its result or error. All commits of one call have the caller's
// session and number (rule T24).

// CheckHome returns a routing error unless this store holds the lease for the home of a procedure. It only saves a
// useless run, because the commit is checked again.
func (s *Store) CheckHome(req *locuspb.Request) error {
	r, err := s.replicaFor(req)
	if err != nil {
		return err
	}
	st := r.snapshot()
	return r.checkAnchor(&st, req)
}

// isProcedure reports whether a request is the commit of a procedure, or runs one at home.
func isProcedure(req *locuspb.Request) bool {
	return req.GetTransact().GetOutcome() != nil || req.GetProcedure() != nil
}

// keepsRefusal reports whether the error of a command is stored under its session.
//
// Rule T25: A rejected run is not an outcome.
// All runs of a call commit under one session number, so the home does not store the rejection of a run. If the node
// gives up, it stores that error with a separate commit, before the caller's deadline. An error that the procedure
// returns after its context has ended is not stored.
//
// Without it: the second run finds the first run's conflict in the session table, and the call fails.
//
// Tests: TestT25AConflictIsNotAnOutcome, TestProcedureOutcomes, TestAnInterruptedRunIsNotAnOutcome.
func keepsRefusal(req *locuspb.Request, sess *locuspb.Session) bool {
	if isProcedure(req) {
		return req.GetProcedure() != nil || req.GetTransact().Outcome.Error != nil
	}
	return sess.GetRetry()
}

// concluded handles the sequencer's response to a run of a procedure, or a commit with an idempotency key, that needed no
// locks. If it is the outcome of an earlier run, that run may have written to other ranges (rule T9).
func (a *try) concluded(resp *locuspb.Response) {
	if a.commit != 0 || resp.Timestamp == 0 {
		a.reply(resp)
		return
	}
	a.until, a.pause = a.r.store.opts.Monotonic()+maxLockWait, firstAttemptPause
	a.r.transactions.Post(func() { a.awaitUnlocked(resp) })
}
