package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
)

// nameFlag is a string that must not be empty. That is usually an unset variable, and would select more than was meant.
type nameFlag string

func (f *nameFlag) String() string { return string(*f) }
func (f *nameFlag) Type() string   { return "string" }

func (f *nameFlag) Set(text string) error {
	*f = nameFlag(text)
	if text == "" {
		return errors.New("it is empty")
	}
	return nil
}

// RegisterWithTable is Register for a command that also takes --table and --partition. Parsing the flags then sets
// Env.Keyspace to that of the table, and the command must pass its condition through Where, or use RunSpan.
func (f *SpanFlags) RegisterWithTable(c *cobra.Command) {
	f.Register(c)
	c.Flags().Var(&f.table, "table", "only the records of this table, such as orders or box:seats; replaces --keyspace")
	c.Flags().Var(&f.partition, "partition", "only the partition with this value, in a keyspace of partitioned tables")
}

// resolveTable applies --table, and returns the prefix of --partition, if there is one.
func (f *SpanFlags) resolveTable(env *Env) ([]byte, error) {
	if f.table == "" && f.partition == "" {
		return nil, nil
	}
	if f.partition != "" && f.prefix+f.start+f.end != "" {
		return nil, errors.New("--partition cannot be combined with --prefix, --start or --end")
	}
	if f.table != "" && !strings.Contains(string(f.table), ":") {
		if err := env.consult(f.checkPlainTable); err != nil {
			return nil, err
		}
	}
	scope, err := env.Scope(cmp.Or(string(f.table), env.Keyspace), string(f.partition))
	env.Keyspace, f.condition = scope.Keyspace, scope.Where
	return scope.Prefix, err
}

// checkPlainTable keeps --table from selecting a whole keyspace that is no table. A user may be allowed to read only the records.
func (f *SpanFlags) checkPlainTable(ctx context.Context, db *client.DB) error {
	t, err := tables.Open(string(f.table))
	if err != nil {
		return err
	}
	if _, err = t.Describe(tableclient.Reader(ctx, db)); errors.As(err, new(*client.DeniedError)) {
		return nil
	}
	return tableclient.Explain(t, err)
}

// Where adds the condition of --table to another one, which may be empty.
func (f *SpanFlags) Where(where string) string {
	return tableclient.Scope{Where: f.condition}.And(where)
}

// Selects returns a test of keys that is equivalent to Where, for a command that reads a span itself.
func (f *SpanFlags) Selects() func(key []byte) bool {
	if t, err := tables.Open(string(f.table)); err == nil {
		return t.Owns
	}
	return func([]byte) bool { return true }
}

// RunSpan is Span for a run of a function, which has no condition. It also returns the argument of RangeFunc.InTable.
func (f *SpanFlags) RunSpan(env *Env) (_ func(*client.Keyspace) client.Span, table string, _ error) {
	_, table, _ = strings.Cut(f.Table(), ":")
	if f.partition == "" {
		span, err := f.Span(env)
		return span, table, err
	}
	partition, err := f.resolveTable(env)
	prefix, table := tableclient.Scope{Prefix: partition, Table: table}.ForRun()
	return func(ks *client.Keyspace) client.Span { return ks.Prefix(prefix) }, table, err
}

// RefuseSharedKeyspace returns an error if Env.Keyspace holds partitioned tables, and the span reaches beyond one table
// of one partition. It is for a command that has not selected a table by a condition.
func (f *SpanFlags) RefuseSharedKeyspace(ctx context.Context, env *Env, db *client.DB) error {
	_, bounds, _ := f.Parse(env) // the command has reported the error
	if _, _, oneTable := tuple.Cut(bounds.Prefix(), 2); oneTable {
		return nil
	}
	info, err := db.Keyspace(env.Keyspace).Info(ctx)
	if err == nil && info.Protected && info.Group.Elements > 0 {
		return fmt.Errorf("%s also holds the index entries and definitions of its tables; "+
			"use --table %[1]s:NAME for the records of one", info.Name)
	}
	return nil
}

// Table returns the value of --table.
func (f *SpanFlags) Table() string { return string(f.table) }

// Partition returns the value of --partition.
func (f *SpanFlags) Partition() string { return string(f.partition) }

// Scope is tableclient.ScopeOf, for a command that is reading its arguments.
func (env *Env) Scope(name, partition string) (s tableclient.Scope, err error) {
	s.Keyspace = name
	if partition == "" && !strings.Contains(name, ":") {
		return s, nil
	}
	err = env.consult(func(ctx context.Context, db *client.DB) (err error) {
		s, err = tableclient.ScopeOf(ctx, db, name, partition)
		return err
	})
	return s, err
}
