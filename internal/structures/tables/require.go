package tables

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/txn"
)

// Require makes exactly the given fields required, in a table that may be in use. If a stored record lacks one of the
// new fields, Require adds none of them, and returns a *RecordError. After any other error, call it again.
//
// Rule T60: A field counts as required only after a check that follows its enforcement.
// A new field is first stored as unchecked, and the partitions' copies of the definition are renewed (rule T45). From
// then on, no write adds a record without the field, or removes the field. A record that lacks it already can still be
// changed, so an interrupted call does not stop an application.
//
// Without it: a record without the field is inserted where the check has already passed.
//
// Tests: in internal/suites/tables, TestT60….
func (t *Table) Require(ctx context.Context, run Runner, fields []string) error {
	var announced *stored
	err := run.Transact(ctx, func(tx txn.Tx) (err error) {
		announced, err = t.announceRequired(tx, fields)
		return err
	})
	if err == nil {
		err = t.refreshCopies(ctx, run)
	}
	if err != nil || len(announced.Unchecked) == 0 {
		return err
	}

	// Writers enforce the new fields from here on. Check the records that exist already.
	lacking := t.WithMapping(nil).findLacking(ctx, run, announced.Unchecked)
	if lacking != nil && !errors.As(lacking, new(*RecordError)) {
		return lacking
	}

	// Store the outcome: the unchecked fields become required, or are withdrawn if a record lacks one.
	err = run.Transact(ctx, func(tx txn.Tx) error {
		d, err := t.load(tx)
		if err != nil {
			return err
		}

		// A successful check counts only if all its fields have been enforced throughout.
		superseded := d.LastID != announced.LastID
		withdrawn := lacking == nil && len(without(fields, slices.Concat(d.Required, d.Unchecked))) > 0
		if superseded || withdrawn {
			return t.Errorf(ErrMismatch,
				"its definition has changed during the check of the required fields; try again")
		}

		next := d.edit()
		next.Unchecked = nil
		if lacking == nil {
			next.Required = without(fields, nil)
		}
		return t.store(tx, next)
	})
	if err == nil {
		err = t.refreshCopies(ctx, run)
	}
	return errors.Join(lacking, err)
}

// announceRequired stores the fields that are not yet required as unchecked, and drops the requirement of any field
// that is not given. It returns the resulting definition.
func (t *Table) announceRequired(tx txn.Tx, fields []string) (*stored, error) {
	d, err := t.load(tx)
	if err != nil {
		return nil, err
	}
	if err := t.Validate(Spec{Key: d.spec.Key, Protected: true, Required: fields}); err != nil {
		return nil, err
	}

	next := d.edit()
	next.Unchecked = without(fields, d.Required)
	next.Required = without(fields, next.Unchecked)
	if slices.Equal(next.Required, d.Required) && slices.Equal(next.Unchecked, d.Unchecked) {
		return next, nil
	}

	// The ID distinguishes this announcement from a later one. Between the two, the fields may not be enforced.
	next.LastID++
	return next, t.store(tx, next)
}

// without returns the distinct names that are not among others.
func without(names, others []string) (rest []string) {
	for _, name := range names {
		if !slices.Contains(others, name) && !slices.Contains(rest, name) {
			rest = append(rest, name)
		}
	}
	return rest
}

// findLacking reads the table in small snapshots, and returns a *RecordError for the first record that lacks one of the
// fields.
func (t *Table) findLacking(ctx context.Context, run Runner, fields []string) error {
	q := Query{Limit: BatchRecords}
	for {
		var rows []*Row
		err := run.View(ctx, func(r txn.Reader) (err error) {
			rows, q.Cursor, err = t.Step(r, q)
			return err
		})

		for _, r := range rows {
			if i := slices.IndexFunc(fields, r.lacks); i >= 0 {
				reason := fmt.Errorf("it lacks the field %q; set it in all records before requiring it", fields[i])
				return &RecordError{t.name, r.key, reason}
			}
		}
		if err != nil || q.Cursor == "" {
			return err
		}
	}
}

func (r *Row) lacks(field string) bool { return !Field{Name: field}.IsSet(bytes.TrimSpace(r.JSON)) }

// checkRequired returns an error unless r has the fields that it needs to replace old, which may be nil.
func (s scope) checkRequired(old, r *Row) error {
	names := append(slices.Clip(s.Required), s.Unchecked...)
	if len(names) == 0 {
		return nil
	}

	// One pass finds the fields at the top level. Only the others need a search of their own.
	members := readObject(Respell(r.JSON, s.constrained, nil))
	for i, name := range names {
		value := members.get([]byte(name))
		isSet := value != nil && string(value) != "null" && !strings.Contains(name, ".")
		if isSet || !r.lacks(name) {
			continue
		}
		// A record that lacks an unchecked field already can still be changed.
		exempt := i >= len(s.Required) && old != nil && old.lacks(name)
		if !exempt {
			return s.Errorf(ErrInvalid, "the record %s lacks the required field %q", FormatKey(r.key), name)
		}
	}
	return nil
}
