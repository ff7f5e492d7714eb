package httpclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
)

// Repetition says how a write is repeated on purpose, with the same idempotency key and on another node.
type Repetition int

// The repetitions.
const (
	IfNeeded    Repetition = iota // only after a failure
	Abandoned                     // after the client has closed the connection of the first copy
	AtOnce                        // while the first copy is under way
	AfterAnswer                   // after the first copy has its response
)

const (
	abandonWithin = 10 * time.Millisecond // about the time of a commit
	keyLifetime   = 5 * time.Minute       // longer than the check repeats a write
)

// ErrCopiesDiffer is the error of a write for which the nodes have reported two outcomes.
var ErrCopiesDiffer = errors.New("two copies of a write with one idempotency key got different responses")

// Write posts the JSON encoding of in with a new idempotency key until the outcome is known, and decodes the response
// into out. It returns the number of copies that it has sent. After any error but ErrCopiesDiffer and a
// *client.AmbiguousError, no copy has an effect.
func (c *Client) Write(ctx context.Context, path string, in, out any, how Repetition) (copies int, _ error) {
	body, err := json.Marshal(in)
	if err != nil {
		return 0, err
	}
	r := request{path, c.newKey(), body}
	node := c.nextNode()

	// If the write is repeated on purpose, its first copy begins at another node.
	first := make(chan []answer, 1)
	switch how {
	case IfNeeded:
		first <- nil
	case Abandoned:
		first <- []answer{c.send(ctx, node+1, r, rand.N(abandonWithin))}
	case AtOnce:
		go func() { first <- c.persist(ctx, node+1, r) }()
	case AfterAnswer:
		first <- c.persist(ctx, node+1, r)
	}

	last := c.persist(ctx, node, r)
	answers := append(<-first, last...)
	return len(answers), conclude(answers, out)
}

// newKey returns an idempotency key. Most keys name their deadline by the nodes' clocks, and some are plain, because
// the TypeScript and Python clients use both forms.
func (c *Client) newKey() string {
	key := fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
	if date := c.date.Load(); date != 0 && rand.IntN(8) != 0 {
		return fmt.Sprintf("locus-until-%d-%s", date+keyLifetime.Milliseconds(), key)
	}
	return key
}

// conclude returns the outcome of a write, given the answers to all its copies.
func conclude(answers []answer, out any) error {
	i := slices.IndexFunc(answers, answer.kept)
	if i < 0 {
		// No copy has reported an outcome. The write has failed only if none of them can have taken effect.
		err := answers[len(answers)-1].err
		if slices.ContainsFunc(answers, answer.uncertain) {
			return &client.AmbiguousError{Cause: err}
		}
		return err
	}

	outcome := answers[i]
	for _, a := range answers[i+1:] {
		if a.kept() && a.body != outcome.body {
			return fmt.Errorf("%w: %q and %q", ErrCopiesDiffer, outcome.body, a.body)
		}
	}

	err := outcome.decode(out)
	if err != nil && outcome.err == nil {
		// The write has succeeded, but its response cannot be decoded.
		return &client.AmbiguousError{Cause: err}
	}
	return err
}
