package doors

import (
	"context"
	"crypto/tls"

	"github.com/locuskv/locus/internal/protocol/share"
)

// Credentials are what a program has presented to a frontend.
type Credentials struct {
	Token   string               // it takes precedence over a certificate
	TLS     *tls.ConnectionState // nil without TLS
	Address string
}

// Authority identifies the callers of a frontend.
type Authority interface {
	// Authenticate returns a caller even together with an error, so that the refusal can be audited.
	Authenticate(Credentials) (Caller, error)
	// AcceptsTokens reports whether permissions are on, so that a token can replace a certificate.
	AcceptsTokens() bool
}

// Caller is whoever makes a request or holds a connection. Its answers follow the cluster's current users and grants.
// It is safe for concurrent use.
type Caller interface {
	// Name is the name of the caller's user.
	Name() string
	// Delegation is the token with which a client of this node has the caller's permissions.
	Delegation() string
	// Check returns an error unless the caller's credentials are valid.
	Check() error
	// Admit is Check for a request that counts against the user's rate limit.
	Admit() error
	// RequireAdmin returns an error unless the caller administers the cluster.
	RequireAdmin() error
	// Watch returns a context that ends when the caller loses a permission or its credentials.
	Watch(context.Context) (_ context.Context, stop func())
	// Refused audits an error if it refuses the caller's credentials or permissions, and ignores other errors.
	Refused(action string, err error)
}

// ClaimantOf returns whose share of the frontends' limits a caller uses: the result of its method Claimant if it has one,
// and otherwise one share for all callers.
func ClaimantOf(c Caller) share.Claimant {
	if known, ok := c.(interface{ Claimant() share.Claimant }); ok {
		return known.Claimant()
	}
	return share.Claimant{}
}
