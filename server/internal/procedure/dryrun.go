package procedure

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/internal/kvclient"
)

// A dry run always runs in the transaction loop, and sends no command to any range. It therefore neither finds nor leaves
// an outcome under its session. Nodes of earlier releases refuse it.

// describe implements onnode.DryRun. It adds the effects of the last run to its result.
func (c *call) describe(ctx context.Context, t *locuspb.TransactRequest) error {
	err := c.r.CheckCommit(ctx, t)
	// add appends an effect, and turns its global key into a user key.
	add := func(e *locuspb.Effect, key *[]byte) {
		id, _ := keys.KeyspaceOf(*key)
		name, l, known := c.r.Functions.Map.Named(id)
		if !known {
			err = cmp.Or(err, error(&api.RetryError{Reason: "a keyspace was dropped during the dry run"}))
		}
		e.Keyspace, *key, c.result.Effects = name, (*key)[l.HeaderLen():], append(c.result.Effects, e)
	}
	for _, m := range t.Mutations {
		add(&locuspb.Effect{Write: m}, &m.Key)
	}
	slices.SortFunc(c.result.Effects, func(a, b *locuspb.Effect) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), bytes.Compare(a.Write.Key, b.Write.Key))
	})
	for _, m := range t.Messages {
		add(&locuspb.Effect{Message: m}, &m.Key)
	}
	return err
}

// dryAnswer returns the response to a dry run that has ended with an outcome. Only a caller who may see its details
// can make one.
func (c *call) dryAnswer(err error) *locuspb.Response {
	if err != nil {
		return kvclient.ErrorResponse(err)
	}
	return &locuspb.Response{Timestamp: uint64(c.readAt), Result: &locuspb.Response_Call{Call: c.result}}
}
