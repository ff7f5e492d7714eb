package appclient

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
)

// This file refuses code that does not fit what migrations have done: code that would not find the rows that a migration
// has moved, and code whose migration has missed rows.

// require plans a check that precedes all changes, and that a dry run makes too. The check runs again shortly before
// the activation, because the previous code goes on writing until then.
func (d *deploy) require(text string, check func(context.Context) error) {
	d.add(checking, "check "+text, check)
	d.add(altering, "check again "+text, check)
	d.forecasts = append(d.forecasts, func(ctx context.Context) error {
		d.foresee(check(ctx))
		return nil
	})
}

// planMoves plans to refuse code that leaves out a table to which a migration has moved the rows of a declared one.
func (d *deploy) planMoves() {
	unknown := slices.DeleteFunc(slices.Clone(d.migrations), func(m Migration) bool {
		return d.code.Table(m.Table) == nil || d.code.Migrates(m.Name)
	})
	for _, name := range d.droppedTables() {
		if len(unknown) == 0 || d.previous.Table(name) == nil {
			continue
		}
		d.require("that no rows have moved to "+name, func(ctx context.Context) (err error) {
			for _, m := range unknown {
				err = cmp.Or(err, d.checkMove(ctx, m, name))
			}
			return err
		})
	}
}

// checkMove returns an error if a table has rows, and a migration has moved rows to it.
//
// A migration leaves a mark when it moves a row. There is none if the rows were copied and deleted in separate steps,
// have moved on from the marked table, or were moved by a node of an earlier release. Then the sign of a move is that a
// migration has changed something, and that its table is empty.
func (d *deploy) checkMove(ctx context.Context, m Migration, target string) error {
	if empty, err := d.isEmpty(ctx, target); err != nil || empty {
		return err
	}

	_, moved, err := tableclient.Reader(ctx, d.db).Get(d.name, appfmt.MoveMark(m.Table, target))
	if err == nil && !moved && m.Changed > 0 {
		moved, err = d.isEmpty(ctx, m.Table)
	}
	if err != nil || !moved {
		return err
	}
	return fmt.Errorf(`the migration %s has moved rows of %s, and this code would not find those in %s; `+
		`declare that table too, with a migration that moves them back, or delete them with "locus table drop %s"`,
		m.Name, m.Table, target, d.table(target).Name())
}

// isEmpty reports whether a table has no rows, or does not exist.
func (d *deploy) isEmpty(ctx context.Context, table string) (bool, error) {
	if d.Tables[table].Key == nil {
		return true, nil
	}
	first, _, err := d.table(table).List(tableclient.Reader(ctx, d.db), tables.Query{Limit: 1})
	return len(first) == 0, err
}

// planReturn plans to refuse a migration that returns to the code, if other code has written rows of its table
// meanwhile. The migration does not visit a row twice, so these could stay in their old form.
func (d *deploy) planReturn(m Migration) {
	has, exists := d.Tables[m.Table]
	passed := m.State == MigrationDone || m.Visited > 0
	if !exists || !passed || d.previous.Migrates(m.Name) || d.AllowUnmigrated {
		return
	}

	d.require("that "+m.Name+" has missed no rows", func(ctx context.Context) error {
		_, missed, err := d.count(ctx, m.Table, has.Colocated, d.Departures[m.Name])
		if err != nil || missed == 0 {
			return err
		}
		return fmt.Errorf("code without the migration %s has written %s of %s, to which it does not return; "+
			"give it a new name to let it visit all rows, or add --allow-unmigrated if they do not need it",
			m.Name, rows(missed), m.Table)
	})
}

// noteDepartures records the time at which migrations leave the code.
func (d *deploy) noteDepartures(ctx context.Context) (err error) {
	if d.Departures == nil {
		d.Departures = make(map[string]client.Timestamp)
	}
	ks := d.db.Keyspace(d.name)
	for _, m := range d.previous.Migrations {
		if err == nil && !d.code.Migrates(m.Name) {
			d.Departures[m.Name], err = ks.Fresh(ctx, ks.All())
		}
	}
	return err
}
