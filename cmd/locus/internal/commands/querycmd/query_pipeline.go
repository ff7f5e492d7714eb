package querycmd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/fncmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/jobcmd"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/udf/operators"
)

// pipelineFlags holds the flags of "locus query" that make it a pipeline.
type pipelineFlags struct {
	joins       []joinFlags
	mapName     string
	mapArgument string
	into        string
	intoKey     string
	job         jobcmd.Flags
}

// joinFlags are --join and the flags that follow it.
type joinFlags struct {
	client.Join
	keyspace, prefix string
}

func (f *pipelineFlags) register(c *cobra.Command) {
	flags := c.Flags()
	ofJoin := func(field func(*joinFlags) *string) cli.ListFlag {
		return func(text string) error {
			if len(f.joins) == 0 {
				return errors.New("it must follow a --join or --left-join")
			}
			to := field(&f.joins[len(f.joins)-1])
			if *to != "" {
				return errors.New("it is given twice for one join")
			}
			*to = text
			return nil
		}
	}
	flags.Var(f.addJoin(false), "join", "a keyspace or table to join with, and its alias in expressions: 'airports a'")
	flags.Var(f.addJoin(true), "left-join", "like --join, but keep records without a match")
	flags.Var(ofJoin(func(j *joinFlags) *string { return &j.On }), "on", "the condition of the preceding join: 'destination == a.key'")
	flags.Var(ofJoin(func(j *joinFlags) *string { return &j.Where }), "join-where", "filter for the joined keyspace, applied before the join")
	flags.Var(ofJoin(func(j *joinFlags) *string { return &j.Key }), "join-key", "like --key, for the joined keyspace")
	flags.Var(ofJoin(func(j *joinFlags) *string { return &j.Layout }), "join-layout", "like --layout, for the joined keyspace")
	flags.Var(ofJoin(func(j *joinFlags) *string { return &j.prefix }), "join-prefix", "like --prefix, for the joined keyspace")
	flags.StringVar(&f.mapName, "map", "", "a map function, NAME[@VERSION], whose outputs are the records of the query")
	flags.StringVar(&f.mapArgument, "map-arg", "", "argument of the --map function: JSON, or the bytes for a raw function")
	flags.StringVar(&f.into, "into", "", "write the rows into this keyspace, as a job")
	flags.StringVar(&f.intoKey, "into-key", "", "with --into: the key of a row, with columns in braces: 'city/{a.city}'")
	f.job.RegisterWithoutWhere(c)
}

func (f *pipelineFlags) addJoin(left bool) cli.ListFlag {
	return func(text string) error {
		words := strings.Fields(text)
		if len(words) == 3 && strings.EqualFold(words[1], "as") {
			words = slices.Delete(words, 1, 2)
		}
		if len(words) == 0 || len(words) > 2 {
			return errors.New("expected a keyspace and an alias, as in 'airports a'")
		}
		f.joins = append(f.joins, joinFlags{Join: client.Join{As: words[len(words)-1], Left: left}, keyspace: words[0]})
		return nil
	}
}

// complete adds the map function to a query, and rejects combinations that are not allowed.
func (f *pipelineFlags) complete(c *cobra.Command, q *client.Query) (err error) {
	changed := c.Flags().Changed
	for _, pair := range [][2]string{{"map-arg", "map"}, {"into-key", "into"}, {"into", "into-key"}, {"job", "into"}, {"rate", "into"}, {"detach", "into"}} {
		if changed(pair[0]) && !changed(pair[1]) {
			return fmt.Errorf("--%s requires --%s", pair[0], pair[1])
		}
	}
	for _, name := range []string{"map", "into", "job"} {
		if changed(name) && c.Flag(name).Value.String() == "" {
			return fmt.Errorf("--%s is empty", name)
		}
	}
	for _, name := range []string{"limit", "key-order"} {
		if changed("into") && changed(name) {
			return fmt.Errorf("--into and --%s cannot be used together; --top limits the rows", name)
		}
	}
	for _, j := range f.joins {
		if j.On == "" {
			return fmt.Errorf("the join of %s needs a condition after it, as in --on 'id == %s.key'", j.keyspace, j.As)
		}
	}
	if changed("map-arg") {
		q.MapArgument = []byte(f.mapArgument)
	}
	q.Map, q.MapVersion, err = cli.NameAndVersion(f.mapName)
	return err
}

// needsPipeline reports whether DB.Query and DB.Select can't answer the query.
func (f *queryFlags) needsPipeline() bool {
	ordered := f.q.By != "" && (len(f.selects) > 0 || len(operators.Columns([]string{f.q.By})) > 1)
	return len(f.joins) > 0 || f.mapName != "" || f.into != "" || ordered || f.q.Top > operators.MaxTop
}

// pipeline runs the query as a pipeline.
func pipeline(ctx context.Context, env *cli.Env, db *client.DB, f *queryFlags, span client.Span) error {
	q := f.q
	for _, j := range f.joins {
		partition := ""
		if j.prefix == "" && strings.HasPrefix(j.keyspace, env.Keyspace+":") {
			partition = f.part.Partition()
		}
		scope, err := tableclient.ScopeOf(ctx, db, j.keyspace, partition)
		if err != nil && !scope.Colocated { // all partitions share a colocated table
			return err
		}
		if partition == "" {
			if scope.Prefix, err = env.KeysIn(scope.Keyspace).Parse(j.prefix); err != nil {
				return fmt.Errorf("--join-prefix: %w", err)
			}
		}
		j.Span = db.Keyspace(scope.Keyspace).Prefix(scope.Prefix)
		j.Where = scope.And(j.Where)
		j.Delimiter = q.Delimiter
		q.Joins = append(q.Joins, j.Join)
	}
	err := runPipeline(ctx, env, db, f, span, q)
	if slices.ContainsFunc(f.joins, func(j joinFlags) bool { return lacksKeyspace(err, j.keyspace) }) {
		return fmt.Errorf("%w\n--join-prefix joins only the keys with a prefix", err)
	}
	return err
}

func runPipeline(ctx context.Context, env *cli.Env, db *client.DB, f *queryFlags, span client.Span, q client.Query) error {
	if f.into != "" {
		return jobcmd.WatchJob(ctx, env, db, &f.job, func(opts ...client.JobOption) (*client.Job, error) {
			job, err := db.QueryInto(ctx, span, q, db.Keyspace(f.into), f.intoKey, opts...)
			if missing := (*client.KeyspaceNotFoundError)(nil); errors.As(err, &missing) && missing.Name == f.into {
				err = fmt.Errorf(`%w; "locus keyspace create %s" creates it`, err, f.into)
			}
			return job, err
		})
	}
	if f.limit > 0 && (q.Top == 0 || f.limit < q.Top) {
		q.Top = f.limit
	}
	q.NoTotal = len(f.selects) > 0 // their rows are printed without a summary
	step := env.Progress().Step("query", 0, progress.Things)
	reading := true
	endStep := func() {
		if reading {
			step.Done()
		}
		reading = false
	}
	defer endStep()
	var w rowWriter
	var result *client.QueryResult
	opts := []client.RunOption{
		f.asOf,
		client.OnProgress(func(p client.Progress) {
			if reading {
				step.Set(int64(p.Records))
			}
		}),
		client.OnSummary(func(r *client.QueryResult) { w = resultWriter(env, f, r, &result) }, func(r *client.QueryResult) { result = r }),
	}
	if f.ordered {
		opts = append(opts, client.KeyOrder())
	}
	if f.explain {
		opts = append(opts, fncmd.Explain(env))
	}
	rows := uint64(0)
	for row, err := range db.QueryRows(ctx, span, q, opts...) {
		endStep()
		if err == nil {
			err = w.row(row)
		}
		if err != nil && rows > 0 {
			return errors.Join(w.flush(), err) // the rows before the failure are valid
		} else if err != nil {
			return err
		}
		rows++
	}
	endStep()
	if err := w.flush(); err != nil {
		return err
	}
	if len(f.selects) > 0 {
		return printResultLines(env, cli.ProblemNotes(result))
	}
	return printNotes(env, result, rows)
}

// resultWriter prints rows as they arrive, in the form of the query's answer. Its flush takes the rest of the answer from *end,
// which is nil after a failure.
func resultWriter(env *cli.Env, f *queryFlags, begin *client.QueryResult, end **client.QueryResult) rowWriter {
	switch {
	case len(f.selects) > 0 || env.CSV():
		return newRowWriter(env, columnNames(begin.Columns))
	case env.JSON():
		return jsonAnswerWriter(env, end)
	}
	var lines rowWriter
	return rowWriter{
		row: func(row []any) (err error) {
			if lines.row != nil {
				return lines.row(row)
			}
			if begin.Rows = append(begin.Rows, row); len(begin.Rows) <= MaxAligned {
				return nil
			}
			lines = newRowWriter(env, nil)
			heads := lists.Map(begin.Columns, func(c client.Column) any { return c.Name })
			for _, row := range slices.Insert(begin.Rows, 0, heads) {
				err = cmp.Or(err, lines.row(row))
			}
			begin.Rows = nil
			return err
		},
		flush: func() error {
			if lines.row != nil {
				return lines.flush()
			}
			return printAnswer(env, begin)
		},
	}
}

// MaxAligned is the number of rows that are printed as a table. More are separated by tabs, because a table is kept in memory.
const MaxAligned = 100_000

// jsonAnswerWriter prints a QueryJSON whose rows come first. After a failure it is not closed, so no program takes it for whole.
func jsonAnswerWriter(env *cli.Env, end **client.QueryResult) rowWriter {
	w, separator := bufio.NewWriterSize(env.Out, 64<<10), ""
	_, _ = w.WriteString("{\"rows\":[\n") // an error stays in w
	return rowWriter{
		row: func(row []any) error {
			_, _ = w.WriteString(separator)
			separator = ","
			return output.JSONLine(w, jsonRow(row))
		},
		flush: func() error {
			if *end == nil {
				return w.Flush()
			}
			rest, err := json.Marshal(struct {
				QueryJSON
				Rows []any `json:"rows,omitempty"`
			}{QueryJSON: toQueryJSON(*end)})
			_, _ = fmt.Fprintf(w, "],%s\n", bytes.TrimPrefix(rest, []byte("{")))
			return cmp.Or(err, w.Flush())
		},
	}
}
