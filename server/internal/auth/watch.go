package auth

import (
	"context"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

// errChanged ends a stream. It invites a retry, which is checked against the new policy, perhaps with a new token.
var errChanged = &api.UnavailableError{Reason: "the user's permissions have changed, or its token or certificate has expired"}

// watch is a stream, or another long request, that must not outlive the permissions with which it began. Authority.mu
// guards it.
//
// Rule U10: A stream ends with its permissions.
// A node ends a stream when its user loses any grant, or its token or certificate is revoked or expires. The client
// opens a new stream and repeats its commands under their sessions. If they are refused then, they are ambiguous. A
// connection whose certificate has expired is closed, so that the client can present a renewed one.
//
// Without it: a request for changes that is already waiting returns writes made after the revocation.
//
// Tests: in internal/suites/permissions, TestU10RevocationEndsWatches, TestU10RevocationEndsWaitingRequests,
// TestU10ClientsGoOnWithNewTokens, TestU10StreamsEndWhenTokensExpire, TestU10ConnectionsEndWithTheirCertificates; in
// server, TestU10RevocationEndsTheStreamsOfADoor, TestU10ADoorRepeatsAWriteOnItsNextStream.
type watch struct {
	caller *Caller
	user   *policy.User // the most that the caller was allowed so far; nil before the first review
	cancel context.CancelCauseFunc
	expiry *time.Timer // nil: the credential does not expire
}

// Watch returns a context that ends when the caller loses a permission, or its credential is revoked or expires. That
// happens before the node confirms the change. The caller must call stop, or end ctx.
func (c *Caller) Watch(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	a, w := c.a, &watch{caller: c, cancel: cancel}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.watches[w] = struct{}{}
	w.review(a.current.Load())
	forget := func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.mu.watches, w)
		w.stopTimer()
	}
	unhook := context.AfterFunc(ctx, forget)
	return ctx, func() {
		unhook() // this saves a goroutine for each HTTP request
		cancel(nil)
		forget()
	}
}

// WatchOwner is Watch for the work of an owner (share.Claimant), which has no credential and need not be a user.
func (a *Authority) WatchOwner(ctx context.Context, owner string) (_ context.Context, stop func()) {
	return (&Caller{a: a, name: owner, absent: true}).Watch(ctx)
}

// Revoked returns the error for a request whose context from Watch was ended by the Authority; otherwise nil.
func Revoked(ctx context.Context) error {
	if context.Cause(ctx) == error(errChanged) {
		return errChanged
	}
	return nil
}

func (w *watch) review(p *policy.Policy) {
	s := w.caller.resolve(p)
	if s.err != nil || w.user != nil && !s.user.Keeps(w.user) {
		w.cancel(errChanged)
		return
	}
	w.user = s.user
	w.stopTimer()
	if !s.expires.IsZero() {
		w.expiry = time.AfterFunc(s.expires.Sub(w.caller.a.Now()), func() { w.cancel(errChanged) })
	}
}

func (w *watch) stopTimer() {
	if w.expiry != nil {
		w.expiry.Stop()
	}
}
