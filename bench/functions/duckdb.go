package functions

import (
	"bytes"
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"

	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/internal/base/child"
)

const duckName = "DuckDB"

// duckDB is a DuckDB database with the flights in a native table, and a shell that has it open. Like a client's
// connection to the nodes, the shell lasts for many queries, so that its start is not measured.
type duckDB struct {
	group *children.Group
	path  string // of the program

	shell   *child.Process // nil: closed
	in, out *os.File
	answers *csv.Reader
}

// createFlights sorts the table like the keys in Locus, so that both have runs of equal origins.
const createFlights = `CREATE TABLE flights AS FROM read_csv('flights.csv', header = false, auto_detect = false,
	columns = {date: 'VARCHAR', delay: 'INTEGER', distance: 'INTEGER', origin: 'VARCHAR', destination: 'VARCHAR'})
	ORDER BY origin, date; CHECKPOINT; SELECT version()`

// startDuckDB loads the flights into DuckDB if it is installed. Otherwise it notes that in the report.
func (b *bench) startDuckDB(ctx context.Context) error {
	path, err := exec.LookPath("duckdb")
	if err != nil {
		b.report.DuckDB = "duckdb is not in PATH"
		return nil
	}
	b.o.Log("writing the same flights to a table of DuckDB")
	file := filepath.Join(b.group.Dir(), "flights.csv")
	if err := b.o.writeCSV(ctx, file); err != nil {
		return err
	}
	d := &duckDB{group: b.group, path: path}
	version, err := d.group.Run(ctx, d.command("-c", createFlights), io.Discard)
	if err = errors.Join(err, os.Remove(file)); err != nil {
		return err
	}
	b.duck, b.report.DuckDB = d, string(bytes.TrimSpace(version))
	return d.reopen(ctx)
}

func (o Options) writeCSV(ctx context.Context, path string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	w := csv.NewWriter(file)
	err = o.flights(ctx, func(r flights.Record) error {
		return w.Write([]string{r.Date, strconv.Itoa(r.Delay), strconv.Itoa(r.Distance), r.Origin, r.Destination})
	})
	w.Flush()
	return cmp.Or(err, w.Error(), file.Close())
}

// command returns a command line that ignores the user's settings, has as many threads as the nodes have cores, and
// ends at the first error.
func (d *duckDB) command(args ...string) children.Spec {
	settings := fmt.Sprintf("SET threads = %d; SET autoinstall_known_extensions = false", runtime.GOMAXPROCS(0))
	common := []string{"flights.duckdb", "-init", os.DevNull, "-batch", "-bail", "-csv", "-noheader", "-cmd", settings}
	return children.Spec{Name: "duckdb", Path: d.path, Args: append(common, args...)}
}

// reopen starts a new shell, whose buffer pool is empty, and waits until it has opened the database.
func (d *duckDB) reopen(ctx context.Context) error {
	d.close()
	stdin, in, err := os.Pipe()
	if err != nil {
		return err
	}
	defer stdin.Close()
	out, stdout, err := os.Pipe()
	if err != nil {
		return errors.Join(err, in.Close())
	}
	d.shell, err = d.group.Attach(d.command("-readonly"), stdin, stdout)
	_ = stdout.Close() // so that reading ends when the shell does
	if err != nil {
		return errors.Join(err, in.Close(), out.Close())
	}
	d.in = in
	d.out = out
	d.answers = csv.NewReader(out)
	d.answers.FieldsPerRecord = -1
	_, err = d.query(ctx, "SELECT 1")
	return err
}

func (d *duckDB) close() {
	if d.shell != nil {
		d.shell.Kill() // it has written nothing
		_, _ = d.in.Close(), d.out.Close()
		d.shell = nil
	}
}

// endOfAnswer is the line that the shell prints after the rows of each query.
const endOfAnswer = "end-of-answer"

// query runs a statement in the shell and returns its rows. After an error, the shell must be reopened.
func (d *duckDB) query(ctx context.Context, sql string) (rows [][]string, err error) {
	if d.shell == nil {
		return nil, errors.New("duckdb is not running")
	}
	defer context.AfterFunc(ctx, d.shell.Kill)()
	_, err = fmt.Fprintf(d.in, "%s;\n.print %s\n", sql, endOfAnswer)
	for err == nil {
		var row []string
		if row, err = d.answers.Read(); len(row) == 1 && row[0] == endOfAnswer {
			return rows, nil
		}
		rows = append(rows, row)
	}
	log := child.LastLines(filepath.Join(d.group.Dir(), "duckdb.log"), 5)
	return nil, cmp.Or(ctx.Err(), fmt.Errorf("duckdb: %w: %s", err, log))
}

// airportStatements lists ways to compute the aggregate in SQL, given a condition. The first keeps all delays to select
// the percentile. The second counts them in a histogram, as Locus does.
var airportStatements = []string{
	`SELECT origin, count(*), sum(delay), quantile_disc(delay, 0.95) FROM flights WHERE %s GROUP BY origin ORDER BY origin`,
	`WITH counted AS (SELECT origin, delay, count(*) AS n FROM flights WHERE %s GROUP BY origin, delay),
	ranked AS (SELECT *, sum(n) OVER (PARTITION BY origin ORDER BY delay) AS seen, sum(n) OVER (PARTITION BY origin) AS total
		FROM counted)
	SELECT origin, sum(n), sum(n * delay), min(delay) FILTER (seen * 100 >= total * 95) FROM ranked GROUP BY origin ORDER BY origin`,
}

// airportsMethod tries all statements, and returns the fastest.
func (d *duckDB) airportsMethod(ctx context.Context, want []flights.Airport) (best method, err error) {
	least := 0.0
	for range tries {
		for _, statement := range airportStatements {
			m := method{name: duckName, ask: func(ctx context.Context, _ *client.DB, question int) error {
				got, err := d.airports(ctx, fmt.Sprintf(statement, allFlights(question)))
				return cmp.Or(err, sameAnswer(got, want, false))
			}}
			took, err := m.contender("", nil).turn(ctx)
			if err != nil {
				return method{}, fmt.Errorf("%s: %w", duckName, err)
			}
			if least == 0 || took < least {
				best, least = m, took
			}
		}
	}
	return best, nil
}

func (d *duckDB) airports(ctx context.Context, sql string) ([]flights.Airport, error) {
	rows, err := d.query(ctx, sql)
	if err != nil {
		return nil, err
	}
	var out []flights.Airport
	for _, row := range rows {
		var count, sum, p95 int64
		if err := integers(row[1:], &count, &sum, &p95); err != nil {
			return nil, err
		}
		out = append(out, flights.Airport{Origin: row[0], Flights: count, MeanDelay: float64(sum) / float64(count), P95: int(p95)})
	}
	return out, nil
}

// integers parses cells of a CSV row.
func integers(row []string, to ...*int64) (err error) {
	if len(row) != len(to) {
		return fmt.Errorf("a row of %d numbers instead of %d", len(row), len(to))
	}
	for i := 0; i < len(row) && err == nil; i++ {
		*to[i], err = strconv.ParseInt(row[i], 10, 64)
	}
	return err
}
