// Package callctx tells the code that runs a function for whom it runs, and lets it use the cluster's secret. That
// makes the random numbers of a call unpredictable, and seals the cursors that a function returns. No guest sees it.
package callctx

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"math/rand/v2"

	"github.com/locuskv/locus/tuple"
)

// Call is what a node knows about a call, beyond what the function may know.
type Call struct {
	// User is empty in a cluster without permissions.
	User   string
	DryRun bool
	// PlainCursors is set while the cluster can have nodes that cannot open a sealed cursor.
	PlainCursors bool
	// Secret returns the cluster's secret, or an error after which the call is retried. It does not block.
	Secret func() ([]byte, error)
}

// local is a call outside of a cluster. Its secret is fixed, so that a cursor from one test run works in the next.
var local = &Call{Secret: func() ([]byte, error) { return []byte("local"), nil }}

type callKey struct{}

// With returns the context in which a function runs for a call.
func With(ctx context.Context, c *Call) context.Context { return context.WithValue(ctx, callKey{}, c) }

// Of returns the call of a context. Only tests run functions without one.
func Of(ctx context.Context) *Call {
	if c, ok := ctx.Value(callKey{}).(*Call); ok {
		return c
	}
	return local
}

// Random returns the source of the call's random bytes, which is the same for a retry on any node.
//
// Clients choose the IDs of their calls, so the seed also depends on all that a retry repeats. Otherwise a user who saw
// an ID could use it for another call or for a dry run, and get the same bytes.
func (c *Call) Random(function string, key, id []byte) (*rand.ChaCha8, error) {
	seed, err := c.derive("random", c.User, c.DryRun, function, key, id)
	return rand.NewChaCha8(seed), err
}

// derive returns the HMAC of some tuple elements under the secret. The first element names the purpose.
func (c *Call) derive(elements ...any) (sum [sha256.Size]byte, _ error) {
	secret, err := c.Secret()
	if err != nil {
		return sum, err
	}
	mac := hmac.New(sha256.New, secret)
	mac.Write(tuple.MustPack(elements...))
	return [sha256.Size]byte(mac.Sum(nil)), nil
}
