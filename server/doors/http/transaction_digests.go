package httpdoor

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/txops"
)

// errDryRun makes the client validate the reads of a run and discard its writes (rule T14).
var errDryRun = errors.New("the end of the dry run")

// dryRun runs a transaction without committing it.
//
// Dry runs let a client run a callback as a transaction, although no node keeps any state for it. The client learns the
// result and the digest of each operation from a dry run, and finally sends all operations with the digests that it
// expects. If all results are the same in that one transaction, the callback would have done the same inside it.
func (t transaction) dryRun(ctx context.Context, db *client.DB, read *reads) (v verdict, _ error) {
	ctx = idempotency.Without(ctx)
	_, err := db.Transact(ctx, func(tx *client.Tx) (err error) {
		read.release() // of the attempt before
		if v, err = t.run(ctx, tx, read); err != nil {
			return err
		}
		return errDryRun
	})
	if errors.Is(err, errDryRun) {
		return v, nil
	}
	return v, err
}

// settle decides whether the transaction goes on after a step, and leaves in r what the response needs.
func (t transaction) settle(s step, r *result) error {
	switch {
	case s.expect != "" && s.expect != digestOf(s, *r):
		const message = "the result is not the expected one, because the data has changed; nothing was written"
		return &refusedOp{&txops.Refusal{Code: txops.CodeStaleRead, Message: message}, s.path}
	case s.expect != "":
		*r = result{digest: s.expect}
	case t.dry:
		r.digest = digestOf(s, *r)
	case r.refused != nil:
		return r.refused
	}
	return nil
}

// digestOf identifies the result of a step. It leaves out what differs between runs on the same data: the ID of a new job,
// and the expiry time of the transaction's own write. Nodes of different releases must compute the same digests.
func digestOf(s step, r result) string {
	var parts [][]byte
	switch {
	case r.refused != nil:
		e := r.refused.Refusal
		parts = [][]byte{[]byte(e.Code), []byte(e.Index), []byte(e.Values), []byte(e.Key), []byte(e.Existing)}
	case s.op == "get":
		parts = appendItem(parts, r.Item)
	case s.op == "scan":
		for _, item := range r.Scan {
			parts = appendItem(parts, item)
		}
	case s.op != "queue.enqueue":
		parts = [][]byte{r.JSON}
	}
	return base64.RawURLEncoding.EncodeToString(idempotency.Sum(parts...))
}

func appendItem(parts [][]byte, item client.Item) [][]byte {
	if item.Value == nil {
		return parts
	}
	return append(parts, item.Key, item.Value, fmt.Append(nil, uint64(item.Timestamp))) // the timestamp stands for the expiry time too
}

// dryOutcome is the answer to a dry run, without its results.
type dryOutcome struct {
	Succeeded bool       `json:"succeeded"`
	Digests   []string   `json:"digests"`
	Refusals  []*failure `json:"refusals,omitempty"`
}

func dryOutcomeOf(v verdict) dryOutcome {
	o := dryOutcome{Succeeded: v.Succeeded, Digests: make([]string, len(v.Results))}
	for i, r := range v.Results {
		o.Digests[i] = r.digest
		if r.refused == nil {
			continue
		}
		if o.Refusals == nil {
			o.Refusals = make([]*failure, len(v.Results))
		}
		o.Refusals[i] = new(failureOf(r.refused))
	}
	return o
}
