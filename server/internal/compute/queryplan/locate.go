package queryplan

import (
	"cmp"
	"context"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf/operators"
)

// Locate returns the part of a span that can have records of an app's table, such as "seats", at a timestamp. That part
// is never empty. Clients cannot compute it themselves, because a deploy may move the table out of the reserved
// partition. Locate also returns the table's definition, which is zero if there is none.
func (p *Planner) Locate(
	ctx context.Context, span keys.Span, table string, at hlc.Timestamp,
) (_ keys.Span, spec tables.Spec, _ error) {
	id, _ := keys.KeyspaceOf(span.Start)
	name, layout, _ := p.Map.Named(id)
	t, err := tables.Open(appfmt.Name(name, table))
	if err != nil || layout.Group.Elements != 1 || p.Gate.Version() < version.Apps {
		return span, spec, nil
	}

	shared, _ := layout.Decode(span.Prefix())
	partition, _, inOne := tuple.Cut(shared, 1)
	inOrdinaryPartition := inOne && string(partition) != appfmt.Reserved

	// A partitioned table has its rows after the reserved partition, and a colocated one has them within it.
	rows := keys.Span{Start: keys.PrefixSpan(layout.Encode([]byte(appfmt.Reserved))).End}
	spec, err = t.SpecBy(p.getter(ctx, at))
	unpartitioned := spec.Colocated || spec.Moving
	switch {
	case api.CodeOf(err) == api.CodeTimestampUnavailable:
		// The run also asks other replicas, so it may still succeed. A key that is not nil says that the table exists.
		return span, tables.Spec{Key: []tables.Field{}}, nil
	case unpartitioned && inOrdinaryPartition:
		return span, spec, invalid(
			"the table %s is not partitioned: select its records by a condition instead", t.Name())
	case spec.Key == nil || spec.Moving:
		// The definition is missing or cannot be read, or the rows can be in both places.
		return span, spec, err
	case spec.Colocated:
		rows = keys.PrefixSpan(layout.Encode(t.Prefix(spec, nil)))
	}

	if rows = span.Intersect(rows); rows.Empty() {
		rows = keys.Span{Start: span.Start, End: keys.Next(span.Start)}
	}
	return rows, spec, nil
}

// RunSelector is Selector for a run. If the run is on a table, it first narrows the span with Locate. q is nil unless
// the run is a query.
func (p *Planner) RunSelector(req *locuspb.RunRequest, q *api.Query) gateway.Selector {
	span := api.SpanFromProto(req.Span)
	table := cmp.Or(req.Table, operators.TableOf(q))
	if table == "" {
		return p.Selector(span, q, nil, req.Explain)
	}

	return func(ctx context.Context, at hlc.Timestamp) *gateway.Selection {
		located, spec, err := p.Locate(ctx, span, table, at)
		if err == nil && req.Table != "" && spec.Key == nil {
			err = invalid(
				`the keyspace has no table %q; give only the part of a name such as "tickets:seats" after the colon`,
				table)
		}
		if selector := p.Selector(located, q, nil, req.Explain); err == nil && selector != nil {
			return selector(ctx, at)
		}
		return &gateway.Selection{Span: located, Access: "a scan of the table " + table, Err: err}
	}
}

// Admit is UsedTypes for a new watch or job. It refuses one that would miss records of its table, or see them twice.
func (p *Planner) Admit(ctx context.Context, span keys.Span, q *api.Query) (map[string]string, error) {
	table := operators.TableOf(q)
	_, spec, err := p.Locate(ctx, span, table, 0)
	if err != nil {
		return nil, err
	}
	if spec.Moving {
		return nil, invalid(`the table %q is getting a partition: try again when "locus deploy" has finished`, table)
	}
	return p.UsedTypes(ctx, span, q)
}

func invalid(format string, args ...any) error {
	return &api.InvalidArgumentError{Reason: fmt.Sprintf(format, args...)}
}
