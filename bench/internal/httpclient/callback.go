package httpclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Op is an operation of a transaction or a view, with the fields of the HTTP API's schema Operation.
type Op map[string]any

func (o Op) writes() bool { return strings.HasSuffix(o["op"].(string), "put") }

// Callback is one run of a transaction's callback, like class Log of the TypeScript client. The result of an operation
// comes from a dry run of the earlier writes and that operation. The commit sends all operations with the digests of
// their results.
type Callback struct {
	Client  *Client
	ops     []Op
	dryRuns int
}

// IsStale says whether a callback has to run again, because a result that it has seen has changed.
func IsStale(err error) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && r.Code == "stale_read"
}

// Append adds a write whose result the callback does not see.
func (c *Callback) Append(op Op) { c.ops = append(c.ops, op) }

// Evaluate adds an operation, which the Callback then owns, and returns its result.
func (c *Callback) Evaluate(ctx context.Context, op Op) (json.RawMessage, error) {
	writes := slices.DeleteFunc(slices.Clone(c.ops), func(o Op) bool { return !o.writes() })
	ops := append(writes, op)
	var run struct {
		Results, Refusals []json.RawMessage
		Digests           []string
	}
	if err := c.dryRun(ctx, ops, &run); err != nil {
		return nil, err
	}
	if len(run.Results) != len(ops) || len(run.Digests) != len(ops) || run.Refusals != nil {
		return nil, fmt.Errorf("a dry run of %d operations returned %s", len(ops), run)
	}

	op["expect"] = run.Digests[len(ops)-1]
	c.Append(op)
	return run.Results[len(ops)-1], nil
}

// Commit ends the run with Client.Write, or with Validate if it has no writes.
func (c *Callback) Commit(ctx context.Context, how Repetition) (copies int, _ error) {
	if !slices.ContainsFunc(c.ops, Op.writes) {
		return 0, c.Validate(ctx)
	}
	return c.Client.Write(ctx, "/v1/txn", map[string]any{"then": c.ops}, new(struct{}), how)
}

// Validate ends the run without writing. It fails unless all results that the callback has seen were true at one time.
func (c *Callback) Validate(ctx context.Context) error {
	if c.dryRuns < 2 {
		return nil // a single result was true when it was read
	}

	// The writes after the last result that the callback has seen cannot affect any result.
	seen := c.ops
	for seen[len(seen)-1]["expect"] == nil {
		seen = seen[:len(seen)-1]
	}
	return c.dryRun(ctx, seen, new(struct{}))
}

func (c *Callback) dryRun(ctx context.Context, ops []Op, out any) error {
	c.dryRuns++
	return c.Client.Read(ctx, "/v1/txn", map[string]any{"then": ops, "dry_run": true}, out)
}

// View is the callback of a view. Its first read chooses the snapshot.
type View struct {
	Client *Client
	at     string
}

// Evaluate returns the result of a reading operation.
func (v *View) Evaluate(ctx context.Context, op Op) (json.RawMessage, error) {
	in := map[string]any{"reads": []Op{op}}
	if v.at != "" {
		in["at"] = v.at
	}
	var out struct {
		Timestamp string
		Results   [1]json.RawMessage
	}
	err := v.Client.Read(ctx, "/v1/view", in, &out)
	v.at = out.Timestamp
	return out.Results[0], err
}
