package tableclient

import (
	"context"
	"errors"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/tables"
)

// Protect makes the nodes refuse all writes that bypass a table, and then checks that none has damaged it before. If one
// has, the writes stay refused, and Protect succeeds after a repair.
func Protect(ctx context.Context, db *client.DB, t *tables.Table) error {
	s, err := Describe(ctx, db, t)
	if err != nil || s.Protected {
		return err
	}
	if err := Runner(db).Transact(ctx, t.MarkUnchecked); err != nil {
		return err
	}
	if err := setProtected(ctx, db, t.Keyspaces(), true); err != nil {
		return err
	}
	var first tables.Problem
	problems := 0
	err = t.Check(ctx, Runner(db), func(p tables.Problem) {
		problems++
		if problems == 1 {
			first = p
		}
	})
	if err != nil {
		return err
	}
	if problems > 0 {
		return t.Errorf(tables.ErrInvalid, "writes that bypass it are refused from now on, but it has %d problems, such as: %v; "+
			"repair it, and protect it again", problems, first)
	}
	return t.Alter(ctx, Runner(db), func(s *tables.Spec) { s.Protected = true })
}

// Unprotect lets all writes into a table that has neither partitions nor a time to live.
func Unprotect(ctx context.Context, db *client.DB, t *tables.Table) error {
	if err := t.Alter(ctx, Runner(db), func(s *tables.Spec) { s.Protected = false }); err != nil {
		return Explain(t, err)
	}
	return setProtected(ctx, db, t.Keyspaces(), false)
}

// SetTTL sets the Spec.TTL of a protected table. It applies to later writes.
func SetTTL(ctx context.Context, db *client.DB, t *tables.Table, ttl string) error {
	s, err := Describe(ctx, db, t)
	s.TTL = ttl
	if err == nil {
		err = t.Validate(s)
	}
	if err != nil {
		return err
	}
	return t.Alter(ctx, Runner(db), func(s *tables.Spec) { s.TTL = ttl })
}

// Require is tables.Table.Require.
func Require(ctx context.Context, db *client.DB, t *tables.Table, fields []string) error {
	return Explain(t, t.Require(ctx, Runner(db), fields))
}

// setProtected looks first, so that a user who is no administrator succeeds if nothing has to change.
func setProtected(ctx context.Context, db *client.DB, keyspaces []string, protected bool) error {
	for _, name := range keyspaces {
		info, err := db.Keyspace(name).Info(ctx)
		if err == nil && info.Protected != protected {
			err = db.AlterKeyspace(ctx, name, client.KeyspaceChange{Protected: &protected})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Drop deletes a table with its records. After an error, call it again to continue. A partitioned table is deleted in
// many transactions, and its keyspaces remain.
func Drop(ctx context.Context, db *client.DB, t *tables.Table) error {
	if _, err := lookUp(ctx, db, t); err != nil {
		return err
	}
	if t.Partitioned() {
		return Explain(t, t.Drop(ctx, Runner(db)))
	}
	if _, err := Describe(ctx, db, t); err != nil {
		return err
	}
	return dropKeyspaces(ctx, db, t.Keyspaces()) // the definition goes last, so the table is still found after an error
}

// DropNamed is Drop, but also takes a name such as "box:*", which deletes the keyspaces of partitioned tables.
func DropNamed(ctx context.Context, db *client.DB, name string) error {
	keyspace, all := strings.CutSuffix(name, ":*")
	if all {
		name = keyspace + ":all"
	}
	t, err := tables.Open(name)
	if err != nil {
		return err
	}
	if !all {
		return Drop(ctx, db, t)
	}
	found, err := lookUp(ctx, db, t)
	if err != nil {
		return err
	}
	if found[0] == nil {
		return &client.KeyspaceNotFoundError{Name: keyspace}
	}
	names := t.Keyspaces()
	return dropKeyspaces(ctx, db, []string{names[1], names[0]})
}

func dropKeyspaces(ctx context.Context, db *client.DB, names []string) error {
	for _, name := range names {
		err := setProtected(ctx, db, []string{name}, false)
		if err == nil {
			err = db.DropKeyspace(ctx, name)
		}
		if err != nil && !errors.As(err, new(*client.KeyspaceNotFoundError)) {
			return err
		}
	}
	return nil
}
