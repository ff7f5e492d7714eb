// Package querycmd implements "locus query" and "locus keyspace describe".
package querycmd

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/fncmd"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/udf/operators"
)

// queryFlags holds the flags of "locus query".
type queryFlags struct {
	pipelineFlags
	q       client.Query
	part    cli.SpanFlags
	group   []string
	agg     []string
	selects []string
	limit   int
	ordered bool
	hold    time.Duration
	explain bool
	at      cli.AtFlag
	asOf    client.RunOption // reads at the time of --at
}

// QueryCommand returns "locus query".
func QueryCommand(env *cli.Env) *cobra.Command {
	var f queryFlags
	c := &cobra.Command{
		Use: "query", Short: "Filter, join, group and aggregate records on the nodes that have them",
		Long: `Filter, group and aggregate the records of --keyspace, or of a part of it, on the nodes that have them, at one timestamp.

Expressions consist of the fields of the value, which is a JSON object (delay, address.city, tags[0]) or has a --layout; the parts
of the key that --key names, or key[0], key[1] and so on; key and value; numbers, 'strings', true, false and null; the operators
  == != < <= > >=  and or not  + - * / %  in [...]  contains startsWith endsWith matches  ??  ?:
the functions abs, ceil, concat, float, floor, in_table, int, len, lower, pow, regexp_extract, round, seconds, size, sqrt, string and upper;
date[0:7] for a substring, and 'b' in tags for a list. A missing value is null: aggregates skip it, and comparisons with it are
never true. A value of the wrong type counts as missing. The command reports how many there were, and which fields no record has.

A field whose name is not a plain word is written value["unit-price"]; "unit-price" is a string. A name with spaces can also
stand alone: --group 'first name'. value and key mean the record's own; fields with these names are value.value and value.key.

Aggregates are count() and count, sum, mean, variance, stddev, min, max, median, p0 to p100 and distinct of an expression,
corr(x, y), topk(x, 10): the 10 most frequent values of x, and sessions(time, 1800): the sessions, separated by gaps of 1800.
Approximate columns state their error; exact_distinct, exact_median and exact_p0 to exact_p100 are exact and need more memory.
"AS" names a column: --agg 'mean(delay) as late'. --agg, --having and --by take expressions over aggregates: 'max(v) - min(v)'.

A --layout names the fields of binary values, NAME:TYPE@OFFSET: i8 to i64, u8 to u64, f32, f64 (little endian; i16be and so
on are big endian), bool, and s3 for a string of 3 bytes.

With --select, the matching records are printed as they arrive, one per line, instead of aggregates; with --by or --top they are
ordered first. Standard output has only the result; notes about it go to standard error.

--join matches each record with the records of another keyspace, whose fields are a.city and a.key. With --map the records are the outputs
of a function. --into writes the rows into a keyspace, each exactly once, as a job that continues if the command is interrupted. The nodes
spill to disk when a sort does not fit in memory. See docs/guide/dataflow.md.

Cached columns may take half of a node's --scan-cache-bytes, and results a quarter. The result of a chunk is not cached if the chunk
lies only partly within the span, if a function writes to its log, or if the result exceeds both 4 KiB and a sixteenth of the
records' size. Joins and queries with more than 64 fields are slower, because they process one record at a time.`,
		Example: "  locus query -k flights --key origin/date/seq --group origin --agg 'count(), mean(delay), p95(delay)' --top 10\n" +
			"  locus query -k flights --where 'delay > 15 and destination in [\"JFK\", \"LAX\"]' --group destination --top 10 --by 'count()'\n" +
			"  locus query -k flights --group origin --agg 'max(delay) - min(delay) as spread' --having 'count() > 100' --top 10 --offset 10\n" +
			"  locus query -k flights --prefix LAS/ --agg 'count(), distinct(destination), max(delay)'\n" +
			"  locus query -k flights --where 'delay > 60' --agg 'topk(destination, 10)'\n" +
			"  locus query -k flights --where 'delay > 600' --select 'key, delay, destination' --limit 20\n" +
			"  locus query -k readings --layout 'delay:i16@0,distance:u32@4' --agg 'sum(distance)' --explain\n" +
			"  locus query -k flights --group origin --agg 'count(), mean(delay)' -o csv > origins.csv\n" +
			"  locus query -k flights --join 'airports a' --on 'destination == a.key' --group a.city --agg 'mean(delay) as late' --top 10\n" +
			"  locus query -k flights --group 'origin, destination' --agg 'count() as n' --into routes --into-key '{origin}/{destination}'",
		Args: cli.ExactArgs(0),
	}
	f.register(c)
	cli.WithCSV(c)
	c.RunE = env.WithChosenDeadline(func([]string) (cli.Action, error) {
		span, err := f.part.Span(env)
		f.q.Where = f.part.Where(f.q.Where)
		return func(ctx context.Context, db *client.DB) error {
			if !strings.Contains(f.q.Where, "in_table") {
				if err := f.part.RefuseSharedKeyspace(ctx, env, db); err != nil {
					return err
				}
			}
			return query(ctx, env, db, &f, span(db.Keyspace(env.Keyspace)))
		}, cmp.Or(f.complete(c), err)
	})
	return c
}

func (f *queryFlags) register(c *cobra.Command) {
	flags := c.Flags()
	flags.Var(cli.ConditionFlag(&f.q.Where), "where", "only records for which this is true: 'delay > 15'")
	flags.StringArrayVar(&f.group, "group", nil, "the fields or expressions by which records are grouped: 'origin, destination'")
	flags.StringArrayVar(&f.agg, "agg", nil, "the values to compute for each group: 'count(), mean(delay)' (default count())")
	flags.Var(cli.ConditionFlag(&f.q.Having), "having", "only groups for which this is true: 'count() > 100'")
	flags.IntVar(&f.q.Offset, "offset", 0, "leave out this many rows before the first one")
	f.at.Register(c, "read the data as of this time")
	flags.IntVar(&f.q.Top, "top", 0, "print at most this many rows, those with the greatest value of --by or else of the first aggregate; 0: all, in order")
	flags.Var(cli.ListFlag(f.addOrder), "by", "columns or expressions to sort rows by, in descending order; add asc after a column for ascending order")
	flags.StringArrayVar(&f.selects, "select", nil, "comma-separated expressions to print for each record instead of aggregates: 'key, delay'")
	flags.IntVar(&f.limit, "limit", 0, "with --select: maximum number of records; 0: all")
	flags.BoolVar(&f.ordered, "key-order", false, "with --select: in the order of the keys")
	flags.StringVar(&f.q.Key, "key", "", "names of the key's parts, as for import: origin/date:10/seq")
	flags.StringVar(&f.q.Delimiter, "delimiter", "/", "the byte between the key's parts")
	flags.StringVar(&f.q.Layout, "layout", "", "values are binary, with these fields: 'delay:i16@0,distance:u32@4'")
	flags.DurationVar(&f.hold, "hold", 0, "keep the query's timestamp readable for this long, at most 1h; 0: 10 minutes")
	flags.BoolVar(&f.explain, "explain", false, "print what the query will read and by which index, and the time and data used per range")
	f.part.RegisterWithTable(c)
	f.pipelineFlags.register(c)
	cli.RegisterParams(c, &f.q.Params)
}

// addOrder adds the columns of a --by behind those of earlier ones.
func (f *queryFlags) addOrder(text string) error {
	if f.q.By != "" && text != "" {
		f.q.By += ", "
	}
	f.q.By += text
	return nil
}

// complete fills in the query from the flags, and rejects combinations that are not allowed.
func (f *queryFlags) complete(c *cobra.Command) error {
	f.q.GroupBy = f.group
	f.q.Aggregates = f.agg
	f.q.Select = f.selects
	changed := c.Flags().Changed
	for _, with := range []string{"group", "agg", "having"} {
		if changed("select") && changed(with) {
			return fmt.Errorf("--select and --%s cannot be used together", with)
		}
	}
	for _, with := range []string{"limit", "key-order"} {
		if !changed("select") && changed(with) {
			return fmt.Errorf("--%s requires --select", with)
		}
	}
	switch {
	case f.limit < 0:
		return fmt.Errorf("--limit %d is negative", f.limit)
	case f.q.Top < 0:
		return fmt.Errorf("--top %d is negative", f.q.Top)
	case f.q.Offset < 0:
		return fmt.Errorf("--offset %d is negative", f.q.Offset)
	case changed("at") && changed("into"):
		return errors.New("--at and --into cannot be used together: a job reads the data as of its own start")
	case len(f.q.Delimiter) != 1:
		return fmt.Errorf("--delimiter %q is not one byte", f.q.Delimiter)
	case f.q.Top > 0 && f.q.By == "" && len(f.group)+len(f.agg) == 0 && (len(f.selects) > 0 || f.into != ""):
		return errors.New("--top with --select requires --by to rank the records; use --limit for unordered records")
	case f.ordered && f.q.By != "":
		return errors.New("--key-order and --by cannot be used together")
	case f.explain && (f.mapName != "" || f.into != ""):
		return errors.New("--explain is not supported with --map or --into")
	}
	if changed("offset") && changed("select") && f.q.By == "" && f.into == "" {
		f.ordered = true // the page at offset 0 has the order of the later ones
	}
	return f.pipelineFlags.complete(c, &f.q)
}

func query(ctx context.Context, env *cli.Env, db *client.DB, f *queryFlags, span client.Span) error {
	at, err := f.at.Resolve(ctx, db)
	if err != nil {
		return err
	}
	f.asOf = client.AtTimestamp(at)
	if f.needsPipeline() {
		return pipeline(ctx, env, db, f, span)
	}
	opts := []client.RunOption{client.Hold(f.hold), f.asOf}
	if f.explain {
		opts = append(opts, fncmd.Explain(env))
	}
	if len(f.selects) > 0 {
		return selected(ctx, env, db, f, span, opts)
	}
	step := env.Progress().Step("query", 0, progress.Things)
	opts = append(opts, client.OnProgress(func(p client.Progress) { step.Set(int64(p.Records)) }))
	r, err := db.Query(ctx, span, f.q, opts...)
	step.Done()
	// A pipeline takes any number of groups, and more values of exact aggregates.
	exact := strings.Contains(strings.ToLower(strings.Join(f.agg, ",")+f.q.Having+f.q.By), "exact_")
	if errors.As(err, new(*client.LimitError)) && (len(f.group) > 0 || exact) && !f.explain {
		return pipeline(ctx, env, db, f, span)
	}
	if err != nil {
		return err
	}
	switch {
	case env.JSON():
		err = output.JSON(env.Out, toQueryJSON(r))
	case env.CSV():
		err = answerCSV(env, r)
	default:
		err = printAnswer(env, r)
	}
	if err != nil {
		return err
	}
	return printNotes(env, r, uint64(len(r.Rows)))
}

// answerCSV prints the groups as CSV: numbers with all digits, and bytes unchanged.
func answerCSV(env *cli.Env, r *client.QueryResult) error {
	w := env.NewCSV(columnNames(r.Columns)...)
	for _, row := range r.Rows {
		if err := w.Row(csvRow(row)...); err != nil {
			return err
		}
	}
	return w.Flush()
}

func columnNames(columns []client.Column) []string {
	return lists.Map(columns, func(c client.Column) string { return c.Name })
}

// csvRow formats a row for CSV. null is an empty cell.
func csvRow(row []any) []string {
	cells := make([]string, len(row))
	for i, v := range row {
		switch x := v.(type) {
		case nil:
		case string:
			cells[i] = x
		case []byte:
			cells[i] = string(x)
		default:
			cells[i] = cellText(v, -1)
		}
	}
	return cells
}

// selected prints the rows of --select as they arrive: their values separated by tabs, or as a JSON array.
func selected(ctx context.Context, env *cli.Env, db *client.DB, f *queryFlags, span client.Span, opts []client.RunOption) error {
	if f.ordered {
		opts = append(opts, client.KeyOrder())
	}
	remarks := f.remarks(ctx, env, db)
	for _, remark := range remarks {
		if _, err := fmt.Fprintln(env.Err, remark); err != nil {
			return err
		}
	}
	w := newRowWriter(env, operators.Columns(f.selects))
	n, filled := 0, []bool{} // per column: whether any row had a value
	floats := false          // they may have been rounded
	for row, err := range db.Select(ctx, span, f.q, opts...) {
		if err == nil {
			err = w.row(row)
		}
		if err != nil {
			return errors.Join(w.flush(), err) // the rows before the failure are valid
		}
		filled = slices.Grow(filled, len(row))[:len(row)]
		for i, v := range row {
			_, float := v.(float64)
			filled[i], floats = filled[i] || v != nil, floats || float
		}
		n++
		if n == f.limit {
			break
		}
	}
	if err := w.flush(); err != nil {
		return err
	}
	whole := f.limit == 0 || n < f.limit
	if n > 0 && !slices.Contains(filled, false) && (f.q.Where == "" && !floats || !whole) {
		return nil
	}
	q := f.q
	q.Offset = 0
	return env.ExplainQuery(ctx, db, q, span, explainTime, remarks, f.asOf)
}

// remarks returns the hints about --select and --where that do not depend on the records.
func (f *queryFlags) remarks(ctx context.Context, env *cli.Env, db *client.DB) []string {
	q := &operators.Query{Where: f.q.Where, Select: f.q.Select, Key: f.q.Key, Delimiter: f.q.Delimiter, Layout: f.q.Layout}
	if len(operators.Remarks(q)) > 0 { // they may not apply to a table; if the types are unknown, all are shown
		q.Types, _ = tables.TypesOf(cmp.Or(f.part.Table(), env.Keyspace), tableclient.Reader(ctx, db).Get)
	}
	return operators.Remarks(q)
}

// explainTime bounds the query that finds out why rows or values may be missing.
const explainTime = 10 * time.Second

// newRowWriter prints the rows of --select.
type rowWriter struct {
	row   func([]any) error
	flush func() error
}

func newRowWriter(env *cli.Env, columns []string) rowWriter {
	if env.CSV() {
		w := env.NewCSV(columns...)
		return rowWriter{func(row []any) error { return w.Row(csvRow(row)...) }, w.Flush}
	}
	w, keys := bufio.NewWriterSize(env.Out, 64<<10), env.RecordKeys()
	return rowWriter{func(row []any) error { return printResultRow(env, keys, w, row) }, w.Flush}
}

func printResultRow(env *cli.Env, keys output.Keys, w *bufio.Writer, row []any) error {
	if env.JSON() {
		return output.JSONLine(w, jsonRow(row))
	}
	_, err := fmt.Fprintln(w, strings.Join(textRow(keys, row, -1), "\t"))
	return err
}

// textRow formats a row as cellText does, except for the cells that are tuple keys.
func textRow(keys output.Keys, row []any, decimals int) []string {
	cells := make([]string, len(row))
	for i, v := range row {
		switch x := v.(type) {
		case string:
			cells[i] = keys.Cell([]byte(x))
		case []byte:
			cells[i] = keys.Cell(x)
		default:
			cells[i] = cellText(v, decimals)
		}
	}
	return cells
}

// printAnswer prints the groups as a table.
func printAnswer(env *cli.Env, r *client.QueryResult) error {
	var heads []string
	for i, c := range r.Columns {
		head := c.Name
		list := slices.ContainsFunc(r.Rows, func(row []any) bool { _, ok := row[i].(json.RawMessage); return ok })
		if e := max(c.RelativeError, c.StandardError, c.CountError); e > 0 {
			head += " ±" + percent(e)
		}
		if !c.Group && c.CountError == 0 && !list { // numbers are aligned to the right; lists are not
			head = ">" + head
		}
		heads = append(heads, head)
	}
	t, keys := output.NewTable(heads...), env.RecordKeys()
	for _, row := range r.Rows {
		t.Row(textRow(keys, row, 3)...)
	}
	return t.Write(env.Out, "")
}

// printNotes prints remarks about the answer on standard error, so that standard output has the answer alone. JSON
// output contains the summary and the errors of columns itself, so then only possible problems are printed.
func printNotes(env *cli.Env, r *client.QueryResult, rows uint64) error {
	var notes []string
	if !env.JSON() {
		notes = append([]string{summary(r, rows)}, errorNotes(r.Columns)...)
	}
	return printResultLines(env, append(notes, cli.ProblemNotes(r)...))
}

// printResultLines prints notes on standard error.
func printResultLines(env *cli.Env, notes []string) error {
	if len(notes) == 0 {
		return nil
	}
	_, err := fmt.Fprintln(env.Err, strings.Join(notes, "\n"))
	return err
}

func summary(r *client.QueryResult, rows uint64) string {
	text := cli.ReadText(r)
	if rows < r.Groups {
		text += fmt.Sprintf("; %s of %s groups", output.Count(rows), output.Count(r.Groups))
	}
	return text + "; at " + r.Timestamp.String()
}

// errorNotes explains the errors that the column headings show.
func errorNotes(columns []client.Column) (notes []string) {
	var relative, standard, count float64
	for _, c := range columns {
		relative = max(relative, c.RelativeError)
		standard = max(standard, c.StandardError)
		count = max(count, c.CountError)
	}
	if relative > 0 {
		notes = append(notes, "quantiles are within "+percent(relative)+" of the value that has their rank")
	}
	if standard > 0 {
		notes = append(notes, "distinct counts have a standard error of "+percent(standard)+": 95% are within "+percent(2*standard))
	}
	if count > 0 {
		notes = append(notes, "counts of topk may be too small, by at most the +n after them, which is at most "+percent(count)+" of the values of the group; without it they are exact")
	}
	return notes
}

func percent(f float64) string { return strconv.FormatFloat(100*f, 'g', 2, 64) + "%" }

// cellText formats a value as text with at most the given number of decimals; -1 means all of them.
func cellText(v any, decimals int) string {
	switch x := v.(type) {
	case nil:
		return "null"
	case string:
		return output.Printable([]byte(x))
	case []byte:
		return output.Printable(x)
	case client.TopValues:
		return topText(x, decimals)
	case float64:
		if size := math.Abs(x); size >= 1e15 || size > 0 && size < 1e-3 {
			if decimals >= 0 {
				decimals++ // this format counts significant digits
			}
			return strconv.FormatFloat(x, 'g', decimals, 64)
		}
		text := strconv.FormatFloat(x, 'f', decimals, 64)
		if strings.Contains(text, ".") {
			text = strings.TrimRight(strings.TrimRight(text, "0"), ".")
		}
		return text
	}
	return cellOther(v)
}

// topText formats the values of topk with their counts, and by how much the counts may be too small.
func topText(t client.TopValues, decimals int) string {
	unsure := ""
	if t.Error > 0 {
		unsure = fmt.Sprintf("+%d", t.Error)
	}
	list := make([]string, len(t.Values))
	for i, f := range t.Values {
		list[i] = fmt.Sprintf("%s %d%s", cellText(f.Value, decimals), f.Count, unsure)
	}
	if len(list) == 0 && t.Error > 0 {
		return "none more than " + strconv.FormatUint(t.Error, 10)
	}
	return strings.Join(list, ", ")
}

func cellOther(v any) string {
	if raw, ok := v.(interface{ MarshalJSON() ([]byte, error) }); ok {
		if b, err := raw.MarshalJSON(); err == nil {
			return string(b) // JSON values, and integers beyond 64 bits
		}
	}
	return fmt.Sprint(v)
}

// QueryJSON is an answer in --output json.
type QueryJSON struct {
	Columns   []ColumnJSON  `json:"columns"`
	Rows      [][]any       `json:"rows"`
	Records   uint64        `json:"records"`
	Matched   uint64        `json:"matched"`
	Groups    uint64        `json:"groups"`
	Skipped   []SkippedJSON `json:"skipped"`
	Missing   []MissingJSON `json:"missing,omitempty"`
	Notes     []string      `json:"notes,omitempty"`
	Timestamp string        `json:"timestamp"`
}

type MissingJSON struct {
	Field   string `json:"field"`
	Nearest string `json:"nearest,omitempty"`
}

type ColumnJSON struct {
	Name          string  `json:"name"`
	Group         bool    `json:"group"`
	RelativeError float64 `json:"relative_error,omitempty"`
	StandardError float64 `json:"standard_error,omitempty"`
	CountError    float64 `json:"count_error,omitempty"`
}

type TopValuesJSON struct {
	Values []frequencyJSON `json:"values"`
	Error  uint64          `json:"error"`
}

type frequencyJSON struct {
	Value any    `json:"value"`
	Count uint64 `json:"count"`
}

type SkippedJSON struct {
	Expression string `json:"expression"`
	Records    uint64 `json:"records"`
	Reason     string `json:"reason,omitempty"`
}

func toQueryJSON(r *client.QueryResult) QueryJSON {
	return QueryJSON{
		Columns: lists.Map(r.Columns, func(c client.Column) ColumnJSON { return ColumnJSON(c) }),
		Rows:    lists.Map(r.Rows, jsonRow),
		Skipped: lists.Map(r.Skipped, func(s client.Skipped) SkippedJSON { return SkippedJSON(s) }),
		Missing: lists.Map(r.Missing, func(m client.MissingField) MissingJSON { return MissingJSON(m) }),
		Records: r.Records, Matched: r.Matched, Groups: r.Groups, Notes: r.Notes, Timestamp: r.Timestamp.String(),
	}
}

// jsonRow formats a row for JSON. Bytes are written as "scan" writes them.
func jsonRow(row []any) []any {
	return lists.Map(row, jsonCell)
}

func jsonCell(v any) any {
	switch x := v.(type) {
	case []byte:
		return output.NewValue(x)
	case client.TopValues:
		out := TopValuesJSON{Values: make([]frequencyJSON, len(x.Values)), Error: x.Error}
		for i, f := range x.Values {
			out.Values[i] = frequencyJSON{jsonCell(f.Value), f.Count}
		}
		return out
	}
	return v
}
