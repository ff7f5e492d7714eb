package appclient

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// This file has the parts of a deploy that read rows: the change of a table's schema, and the forecast of a dry run.

// ErrWouldFail says that a dry run has found rows at which the deploy would stop.
var ErrWouldFail = errors.New("the deploy would fail")

// planSchema plans the change of a table's schema.
//
// Until the activation, writes may obey either schema, because both versions of the code can be running. After it they
// must obey the new one, so that only stored rows can still break it. The migrations correct these, and a last pass
// checks that they have. A field that the code does not declare stays valid while rows have it, because code that
// copies a row also copies that field.
func (d *deploy) planSchema(name string, has, want tables.Spec) {
	t := d.table(name)
	set := func(s tables.Schema, unchecked bool) func(context.Context) error {
		return func(ctx context.Context) error { return t.SetSchema(ctx, d.run, s, unchecked) }
	}

	var target tables.Schema
	if want.Schema != nil {
		target = want.Schema.With(has.Schema)
	}
	either := target.Union(has.Schema)
	if !slices.Equal(either, has.Schema) {
		d.add(altering, "accept the fields of the new code in "+name, set(either, has.Unchecked))
	}

	// Stored rows need a check unless the new schema accepts all that the checked one does.
	narrows := target != nil && (has.Unchecked || !slices.Equal(either, target))
	if narrows {
		d.add(enforcing, "enforce the fields of "+name, set(target, true))
	}
	if required := without(want.Required, has.Required...); narrows || len(required) > 0 {
		d.planCheck(name, tables.Spec{Schema: target, Required: required})
	}

	undeclared := len(target) > len(want.Schema)
	if narrows || undeclared && d.activates() {
		d.add(verifying, "verify the fields of "+name, func(ctx context.Context) error {
			return d.verify(ctx, name, want.Schema, target)
		})
	}
}

// planCheck plans to refuse the deploy if rows break a definition, because the code would then read values that its
// types rule out.
func (d *deploy) planCheck(name string, want tables.Spec) {
	if d.migrates(name) && d.AllowUnmigrated {
		d.forecast(name, want, func(s *tables.Survey) {
			if s.Broken.Records > 0 {
				d.Findings = append(d.Findings, describe(name, s, s.Broken, "the new fields")+
					"; until they are migrated, the new code gets their old values")
			}
		})
		return
	}

	check := func(s *tables.Survey) error {
		if s.Broken.Records > 0 && d.migrates(name) {
			return fmt.Errorf(`%s; the new code would read them before its migration has, so declare the field `+
				`as they have it until then, with "?" if it can be missing, or add --allow-unmigrated`,
				describe(name, s, s.Broken, "the fields in the code"))
		}
		return brokenRows(name, s)
	}
	d.forecast(name, want, func(s *tables.Survey) { d.foresee(check(s)) })
	d.add(checking, "check the rows of "+name, func(ctx context.Context) error {
		s, err := d.survey(ctx, name, want)
		if err != nil {
			return err
		}
		return check(s)
	})
}

// verify marks the enforced schema as checked if all rows obey it. It leaves out the undeclared fields that no row has.
// A writer can add such a field until that has been enforced, so another pass follows.
func (d *deploy) verify(ctx context.Context, name string, declared, enforced tables.Schema) error {
	for accepted := len(enforced); ; {
		s, err := d.survey(ctx, name, tables.Spec{Schema: enforced})
		if err == nil {
			err = brokenRows(name, s)
		}
		if err != nil {
			return err
		}

		unused := func(c tables.Column) bool { return s.Having[c.Name] == 0 }
		undeclared := slices.DeleteFunc(slices.Clone(enforced[len(declared):]), unused)
		kept := slices.Concat(declared, undeclared)
		narrowed := len(kept) < accepted
		if err := d.table(name).SetSchema(ctx, d.run, kept, narrowed); err != nil {
			return err
		}
		if narrowed {
			accepted = len(kept)
			continue
		}

		for _, c := range undeclared {
			d.Warnings = append(d.Warnings, fmt.Sprintf(
				"the field %q of %s is not in the code, but stays valid until a migration removes it from %s",
				c.Name, name, rows(s.Having[c.Name])))
		}
		return nil
	}
}

// brokenRows returns an error if a survey has found rows that break a schema.
func brokenRows(name string, s *tables.Survey) error {
	if s.Broken.Records == 0 {
		return nil
	}
	return fmt.Errorf(`%s; declare the field as they have it, with "?" if it can be missing, `+
		"until a migration has corrected them", describe(name, s, s.Broken, "the fields in the code"))
}

// forecastIndexes lets a dry run count the rows that new indexes would refuse.
func (d *deploy) forecastIndexes(name string, indexes []tables.Index) {
	d.forecast(name, tables.Spec{Indexes: indexes}, func(s *tables.Survey) {
		for i, refused := range s.Unindexed {
			if refused.Records > 0 {
				d.foresee(fmt.Errorf(`%s; correct them in an earlier deploy, or make the index sparse `+
					`if they lack its field`, describe(name, s, refused, "the index "+indexes[i].Name)))
			}
		}
	})
}

// forecastPrune lets a dry run count the rows of a table that the code does not declare.
func (d *deploy) forecastPrune(name string) {
	d.forecast(name, tables.Spec{}, func(s *tables.Survey) {
		d.Findings = append(d.Findings, fmt.Sprintf("--prune removes table %s with %s", name, rows(s.Records)))
	})
}

// forecast plans a survey that only a dry run makes.
func (d *deploy) forecast(name string, want tables.Spec, report func(*tables.Survey)) {
	d.forecasts = append(d.forecasts, func(ctx context.Context) error {
		s, err := d.survey(ctx, name, want)
		if err == nil {
			report(s)
		}
		return err
	})
}

// foresee notes an error at which the deploy would stop. It ignores nil.
func (d *deploy) foresee(err error) {
	if err != nil {
		d.Obstacles = append(d.Obstacles, err.Error())
	}
}

// dryRun makes the planned surveys.
func (d *deploy) dryRun(ctx context.Context) error {
	for _, forecast := range d.forecasts {
		if err := forecast(ctx); err != nil {
			return err
		}
	}
	if len(d.Obstacles) > 0 {
		return ErrWouldFail
	}
	return nil
}

// survey reads all rows of a table. Duplicates show only in one snapshot. Each other fault is that of one row, so each
// page is then read as it is now, and the survey of a large table can outlast the retention window.
func (d *deploy) survey(ctx context.Context, name string, want tables.Spec) (*tables.Survey, error) {
	t := d.table(name)
	q := tables.Query{Limit: tables.BatchRecords}
	read := func(f func(txn.Reader) error) error { return tableclient.Runner(d.db).View(ctx, f) }
	if slices.ContainsFunc(want.Indexes, func(x tables.Index) bool { return x.Unique }) {
		at, err := tableclient.Fresh(ctx, d.db, t, q)
		if err != nil {
			return nil, err
		}
		read = func(f func(txn.Reader) error) error { return tableclient.ReadAt(ctx, d.db, at, f) }
	}

	s := t.NewSurvey(want)
	for {
		var page []*tables.Row
		var next string
		err := read(func(r txn.Reader) (err error) {
			page, next, err = t.Step(r, q)
			return err
		})
		for _, row := range page {
			s.Add(row)
		}
		if err != nil || next == "" {
			return s, err
		}
		q.Cursor = next
	}
}

// describe says how many rows of a table break something, with an example.
func describe(name string, s *tables.Survey, t tables.Tally, what string) string {
	return fmt.Sprintf("%d of the %s in %s break %s, such as %v", t.Records, rows(s.Records), name, what, t.First)
}

func rows(n int64) string {
	if n == 1 {
		return "1 row"
	}
	return fmt.Sprintf("%d rows", n)
}
