package rewind

import (
	"cmp"
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/protocol/wherecheck"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/udf/operators"
)

// filter compiles the condition with the types that its table declares at present. Like a job, it refuses a condition
// that selects records by mistake. The condition of a job to undo must select what it has selected then.
func (r *run) filter(ctx context.Context) (*operators.Filter, error) {
	if r.Where == r.jobWhere {
		return operators.NewFilter(r.Where)
	}
	types, err := r.declaredTypes(ctx)
	if err != nil {
		return nil, err
	}
	filter, err := operators.NewFilter(operators.WithTypes(r.Where, types))
	if err != nil {
		return nil, err
	}

	var fields []api.QueryMissing
	for _, name := range filter.Fields() {
		fields = append(fields, api.QueryMissing{Field: name})
	}
	existed := func(where string) (bool, error) { return r.existed(ctx, operators.WithTypes(where, types)) }
	refusal, err := wherecheck.Condition{Where: r.Where, Types: types, Exists: existed}.Check(fields, nil)
	if refusal != "" {
		return nil, invalid("%s", refusal)
	}
	return filter, err
}

// declaredTypes returns the types of the fields, or nil unless the records belong to one table.
func (r *run) declaredTypes(ctx context.Context) (map[string]string, error) {
	name := cmp.Or(r.Table, r.Keyspace)
	if member := operators.RequirementsOf(&operators.Query{Where: r.Where}).Table; member != "" {
		name = r.Keyspace + ":" + member
	}
	if !r.owners.ofTables || name == r.Keyspace && partitioned(r.keyspace) {
		return nil, nil
	}
	return tables.TypesOf(name, tableclient.Reader(ctx, r.db).Get)
}

// existed reports whether a condition is true of any of the old records.
func (r *run) existed(ctx context.Context, where string) (bool, error) {
	filter, err := operators.NewFilter(where)
	if err != nil {
		return false, err
	}
	for item, err := range r.scan(ctx, r.then, r.part(r.span)) {
		if err != nil {
			return false, err
		}
		if _, selected := r.tableOf(item.Key); !selected || !r.span.Contains(item.Key) {
			continue
		}
		if matches, _ := filter.Match(item.Key, item.Value); matches { // a rewind skips a record on which it fails
			return true, nil
		}
	}
	return false, nil
}
