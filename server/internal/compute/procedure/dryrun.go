package procedure

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// A dry run always runs in the transaction loop, and sends no command to any range. It therefore neither finds nor leaves
// an outcome under its session. Nodes of earlier releases refuse it.

// describe is TxOptions.DryRun. It adds the effects of the last run to its result.
func (c *call) describe(ctx context.Context, t *locuspb.TransactRequest) (failed error) {
	cluster := c.r.Functions.Map
	// add appends an effect, and turns its global key into a user key.
	add := func(e *locuspb.Effect, key *[]byte) {
		l, err := c.r.Layout(ctx, *key)
		if err == nil && e.Write != nil && !e.Write.ByTable {
			err = cluster.ProtectedKey(l.ID, *key)
		}
		failed = cmp.Or(failed, err)
		e.Keyspace = cluster.NameOf(l.ID)
		*key = (*key)[l.HeaderLen():]
		c.result.Effects = append(c.result.Effects, e)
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
	return failed
}

// dryAnswer returns the response to a dry run that has ended with an outcome. Only a caller who may see its details
// can make one.
func (c *call) dryAnswer(err error) *locuspb.Response {
	if err != nil {
		return kvclient.ErrorResponse(err)
	}
	return &locuspb.Response{Timestamp: uint64(c.readAt), Result: &locuspb.Response_Call{Call: c.result}}
}
