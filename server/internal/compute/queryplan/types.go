package queryplan

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/udf/operators"
)

// Types returns the value of api.Query.Types for a query: the declared types of its table's fields. The arguments are
// as for Selector. It does no I/O unless the query reads a table.
//
// The types affect the query's result, which must not depend on who asks. So the node reads the definition with its
// own permissions, and fails if it cannot.
func (p *Planner) Types(ctx context.Context, span keys.Span, q *api.Query, joins ...string) (map[string]string, error) {
	id, _ := keys.KeyspaceOf(span.Start)
	name, layout, _ := p.Map.Named(id)
	if _, paired := p.Map.Keyspace(name + tables.IndexSuffix); !paired || p.Gate.Version() < version.Answers {
		return nil, nil
	}

	if layout.Group.Elements > 0 {
		if member := operators.RequirementsOf(q, joins...).Table; member != "" {
			name += ":" + member
		}
	}
	return tables.TypesOf(name, p.getter(ctx, 0))
}

// getter returns a function that reads the definitions of tables with the permissions of the node. It reads at the
// given timestamp, or the latest state if that is 0.
func (p *Planner) getter(ctx context.Context, at hlc.Timestamp) func(string, []byte) ([]byte, bool, error) {
	return func(keyspace string, key []byte) ([]byte, bool, error) {
		ctx, cancel := context.WithTimeout(ctx, maxReadTime)
		defer cancel()

		k, _ := p.Map.Keyspace(keyspace)
		layout, known := p.Map.Layout(ids.KeyspaceID(k.GetId()))
		if k == nil || !known { // the keyspace has just been dropped
			return nil, false, nil
		}

		key = layout.Encode(key)
		req := &locuspb.Request{Token: uint64(at), Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}}
		if at != 0 {
			req.Consistency = &locuspb.Consistency{Level: locuspb.ConsistencyLevel_SNAPSHOT, Timestamp: uint64(at)}
		}

		resp, err := p.Do(ctx, key, req)
		if err != nil && ctx.Err() != nil {
			err = &api.UnavailableError{Reason: "timeout reading the definition of a table in " + keyspace}
		}
		return resp.GetGet().GetValue(), resp.GetGet().GetFound(), err
	}
}

// UsedTypes is Types for only the fields that a query without joins names.
func (p *Planner) UsedTypes(ctx context.Context, span keys.Span, q *api.Query) (map[string]string, error) {
	return operators.UsedTypes(*q, func() (map[string]string, error) { return p.Types(ctx, span, q) })
}
