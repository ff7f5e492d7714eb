// Package onnode lets a node run procedures with the transaction loop of package client. The hooks travel in contexts,
// so that they are not part of the client's public API.
package onnode

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// Local is the node in whose process a client runs. Requests to its store bypass the network.
type Local struct {
	Store ids.StoreID
	// Do executes a request, and calls done once, on any goroutine, with a response that has the request's id. It must
	// not wait for the response. ctx ends when the client is closed.
	Do func(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response))
	// Clock returns the node's hybrid clock.
	Clock func() uint64
}

// Commit commits a run that has written something, in place of the client's own request. It may modify t. If it returns
// an *api.ConflictError, the transaction runs again.
type Commit func(ctx context.Context, t *locuspb.TransactRequest) (*locuspb.Response, error)

type (
	localKey     struct{}
	commitKey    struct{}
	pendingKey   struct{}
	procedureKey struct{}
	readOnlyKey  struct{}
	dryRunKey    struct{}
)

// WithLocal returns a context for client.Open.
func WithLocal(ctx context.Context, l *Local) context.Context {
	return context.WithValue(ctx, localKey{}, l)
}

// LocalOf returns the argument of WithLocal, or nil.
func LocalOf(ctx context.Context) *Local {
	l, _ := ctx.Value(localKey{}).(*Local)
	return l
}

// WithCommit returns a context for client.DB.Transact.
func WithCommit(ctx context.Context, c Commit) context.Context {
	return context.WithValue(ctx, commitKey{}, c)
}

// WithProcedure returns a context for client.DB.Transact that names the procedure, so that the client can learn which
// keyspaces it only reads.
func WithProcedure(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, procedureKey{}, name)
}

// ProcedureOf returns the argument of WithProcedure, or "".
func ProcedureOf(ctx context.Context) string {
	name, _ := ctx.Value(procedureKey{}).(string)
	return name
}

// CommitOf returns the argument of WithCommit, or nil.
func CommitOf(ctx context.Context) Commit {
	c, _ := ctx.Value(commitKey{}).(Commit)
	return c
}

// WithPending returns a context for client.DB.Transact with which each run sets *t to its request, where its function
// can see the writes and messages so far.
func WithPending(ctx context.Context, t **locuspb.TransactRequest) context.Context {
	return context.WithValue(ctx, pendingKey{}, t)
}

// SetPending is called at the beginning of each run.
func SetPending(ctx context.Context, t *locuspb.TransactRequest) {
	if to, ok := ctx.Value(pendingKey{}).(**locuspb.TransactRequest); ok {
		*to = t
	}
}

// WithReadOnly returns a context for client.DB.Transact whose function cannot write (rule T27).
func WithReadOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, readOnlyKey{}, true)
}

// IsReadOnly reports whether ctx derives from WithReadOnly.
func IsReadOnly(ctx context.Context) bool { return ctx.Value(readOnlyKey{}) != nil }

// DryRun receives the writes and messages of a run in place of a commit. The transaction has no adds, because it reads
// their keys. Its reads are then validated like those of a run that wrote nothing. An error counts as the run's own.
type DryRun func(ctx context.Context, t *locuspb.TransactRequest) error

// WithDryRun returns a context for client.DB.Transact that never commits.
func WithDryRun(ctx context.Context, f DryRun) context.Context {
	return context.WithValue(ctx, dryRunKey{}, f)
}

// DryRunOf returns the argument of WithDryRun, or nil.
func DryRunOf(ctx context.Context) DryRun {
	f, _ := ctx.Value(dryRunKey{}).(DryRun)
	return f
}
