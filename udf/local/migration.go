package local

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// migrate adds rows as earlier code may have written them, and calls a migration for each row of its table. After the
// table's last migration, it checks the rows as a deploy does.
func (a *App) migrate(ctx context.Context, name string, rows []string, r *Report) error {
	all := a.definition.Migrations
	i := slices.IndexFunc(all, func(m appdef.Migration) bool { return m.Name == name })
	table := a.tables[all[i].Table]
	schema := a.definition.Table(all[i].Table).Fields
	if err := a.seed(ctx, table, schema, rows); err != nil {
		return err
	}

	before := a.rowsOf(table)
	for _, row := range before {
		if _, found, _ := a.state.Get(a.name, row.Key); !found { // the call for another row has deleted it
			continue
		}
		report, err := a.Call(ctx, Options{Function: name, Argument: []byte("null"), row: row.Key})
		r.Logs = append(r.Logs, report.Logs...)
		if err != nil {
			return fmt.Errorf("the row %v: %w", tuple.Tuple(table.KeyAt(row.Key)), err)
		}
	}

	if slices.ContainsFunc(all[i+1:], func(m appdef.Migration) bool { return m.Table == all[i].Table }) {
		schema = nil
	}
	for _, row := range a.rowsOf(table) {
		key := tuple.Tuple(table.KeyAt(row.Key))
		if !slices.ContainsFunc(before, func(old txn.Record) bool { return string(old.Key) == string(row.Key) }) {
			return fmt.Errorf("the migration has added the row %v to its own table, which it would visit in turn", key)
		}
		if err := schema.Check(row.Value, nil); err != nil {
			return fmt.Errorf("after the migration, the row %v: %w", key, err)
		}
	}
	return nil
}

// seed stores rows that need not obey the table's schema. It calls no triggers.
func (a *App) seed(ctx context.Context, table *tables.Table, schema tables.Schema, rows []string) error {
	tx := a.state.Next(0)
	run := tables.Runner{
		Transact: func(_ context.Context, f func(txn.Tx) error) error { return f(tx) },
		View:     func(_ context.Context, f func(txn.Reader) error) error { return f(tx) },
	}

	err := cmp.Or(table.SetSchema(ctx, run, nil, false), fill(tx, table, rows), table.SetSchema(ctx, run, schema, false))
	if err == nil {
		err = tx.Commit()
		a.state = tx.Next(0)
	}
	return err
}

// rowsOf returns the stored keys and values of a table's rows.
func (a *App) rowsOf(table *tables.Table) (rows []txn.Record) {
	for r := range a.state.Scan(a.name, txn.Span{}) {
		if table.Owns(r.Key) {
			rows = append(rows, r)
		}
	}
	return rows
}
