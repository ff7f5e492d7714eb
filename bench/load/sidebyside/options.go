package sidebyside

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/internal/contest"
	"github.com/locuskv/locus/bench/internal/postgres"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/locusload"
)

// Options configures a comparison.
type Options struct {
	// Locus and Helper are the paths of the binaries: locus itself, and bench/peers. If Helper is empty, it is built.
	Locus, Helper string
	// Parent is the directory in which the temporary directory is created; empty: the system's. The speed of its disk
	// matters for the result.
	Parent string
	// Rounds is how often each row is measured. Duration and Warmup are those of one turn of one store.
	Rounds           int
	Duration, Warmup time.Duration
	Keys, ValueSize  int
	// Ranges lists the numbers of ranges that Locus is measured with. Each has separate rows in the table.
	Ranges []int
	Rows   []Row
	// Postgres is the directory with PostgreSQL's programs (FindPostgres); empty: PostgreSQL is left out. Connections is the
	// size of the pool that the clients of PostgreSQL share; 0: the best for each row.
	Postgres    string
	Connections int
	// WithoutEtcd leaves etcd out.
	WithoutEtcd bool
	// RTT is added to each round trip between the nodes of a store, and between them and its clients.
	RTT time.Duration
	// Log, if not nil, is called with lines about the progress, from one goroutine at a time.
	Log func(string)
}

// FindPostgres returns the directory with the programs of the installed PostgreSQL, or "" if there is none.
func FindPostgres() string { return postgres.Find() }

// Row is a workload and a number of clients.
type Row struct {
	Workload string `json:"workload"`
	Clients  int    `json:"clients"`
	// ValueSize is the length of the values that the row reads and writes, in bytes; 0: Options.ValueSize.
	ValueSize int `json:"value_size,omitempty"`
	// Choice is how keys are chosen, as in load.Options; empty: the workload's default.
	Choice string `json:"choice,omitempty"`
}

// Name describes the row.
func (r Row) Name() string {
	what := map[string]string{"put": "puts", "get": "gets", "scan": "scans of 20", "mix": "mix 95/5", "transfer": "transfers"}[r.Workload]
	plural := "s"
	if r.Clients == 1 {
		plural = ""
	}
	name := fmt.Sprintf("%s, %d client%s", cmp.Or(what, r.Workload), r.Clients, plural)
	if r.ValueSize != 0 {
		name += fmt.Sprintf(", %d B", r.ValueSize)
	}
	if r.Choice != "" {
		name += ", " + r.Choice
	}
	return name
}

// largeValue is the size of a record in YCSB, in bytes.
const largeValue = 1000

// DefaultRows returns the usual rows, for the given number of clients in the busy ones.
func DefaultRows(clients int) []Row {
	return []Row{
		{Workload: "put", Clients: clients},
		{Workload: "put", Clients: 1},
		{Workload: "get", Clients: clients},
		{Workload: "get", Clients: 1},
		{Workload: "scan", Clients: clients},
		{Workload: "mix", Clients: max(1, clients/4)},
		{Workload: "counter", Clients: clients},
		{Workload: "transfer", Clients: clients},
		{Workload: "transfer", Clients: 1},
		{Workload: "put", Clients: clients, ValueSize: largeValue, Choice: load.Zipfian},
		{Workload: "get", Clients: clients, ValueSize: largeValue, Choice: load.Zipfian},
	}
}

// ParseRows parses WORKLOAD/CLIENTS[/VALUE_SIZE[/CHOICE]],...
func ParseRows(text string) ([]Row, error) {
	var out []Row
	for part := range strings.SplitSeq(text, ",") {
		r, ok := parseRow(part)
		if !ok {
			return nil, fmt.Errorf("--rows: %q is not WORKLOAD/CLIENTS[/VALUE_SIZE[/CHOICE]]", part)
		}
		out = append(out, r)
	}
	return out, nil
}

func parseRow(text string) (r Row, ok bool) {
	fields := strings.Split(text, "/")
	if len(fields) < 2 || len(fields) > 4 || slices.Contains(fields[1:], "") {
		return r, false
	}
	var err error
	r.Workload = fields[0]
	if r.Clients, err = strconv.Atoi(fields[1]); err != nil {
		return r, false
	}
	if len(fields) > 2 {
		if r.ValueSize, err = strconv.Atoi(fields[2]); err != nil || r.ValueSize < 1 {
			return r, false
		}
	}
	if len(fields) > 3 {
		r.Choice = fields[3]
	}
	return r, true
}

// Validate checks the options. Its errors use the names of the flags.
func (o *Options) Validate() error {
	if len(o.Ranges) == 0 || len(o.Rows) == 0 {
		return fmt.Errorf("there is nothing to compare: %d numbers of ranges, %d rows", len(o.Ranges), len(o.Rows))
	}
	if err := cmp.Or(validateRounds(o.Rounds), validateConnections(o.Postgres, o.Connections)); err != nil {
		return err
	}
	for _, n := range o.Ranges {
		if n < 1 || n > locusload.MaxRanges {
			return fmt.Errorf("--ranges %d is not between 1 and %d", n, locusload.MaxRanges)
		}
	}
	for _, r := range o.Rows {
		l := o.load(r)
		if err := l.Validate(); err != nil {
			return err
		}
	}
	return cluster.ValidateRTT(o.RTT)
}

func validateRounds(n int) error {
	if n < 1 || n > 1000 {
		return fmt.Errorf("--rounds %d is not between 1 and 1000", n)
	}
	return nil
}

func validateConnections(programs string, n int) error {
	if programs != "" && (n < 0 || n > postgres.MaxConnections) {
		return fmt.Errorf("--postgres-connections %d is not between 0 and %d", n, postgres.MaxConnections)
	}
	return nil
}

// postgresPools returns the sizes of PostgreSQL's pool that are tried for a number of clients.
func postgresPools(clients, fixed int) []int {
	return contest.Pooled(min(clients, postgres.MaxConnections), fixed)
}

// load returns the options of a turn for the load generator.
func (o *Options) load(r Row) load.Options {
	l := load.Defaults()
	l.Workload = r.Workload
	l.Clients = r.Clients
	l.Duration = o.Duration
	l.Warmup = o.Warmup
	l.Keys = o.Keys
	l.ValueSize = o.ValueSize
	l.Choice, l.ValueSize = r.Choice, cmp.Or(r.ValueSize, o.ValueSize)
	if r.ValueSize > max(0, o.ValueSize) {
		// Larger values get fewer keys, so that the amount of data, and the share of it that is cached, stay the same.
		l.Keys = min(o.Keys, max(minScaledKeys, int(int64(o.Keys)*int64(o.ValueSize)/int64(r.ValueSize))))
	}
	return l
}

// minScaledKeys is the number of keys below which a row's larger values do not reduce it.
const minScaledKeys = 1000

// phases groups the rows by the size of their values, in order of appearance. The rows of a phase use the same data.
func (o *Options) phases() [][]Row {
	var out [][]Row
	for _, r := range o.Rows {
		i := slices.IndexFunc(out, func(rows []Row) bool { return o.load(rows[0]).ValueSize == o.load(r).ValueSize })
		if i < 0 {
			i, out = len(out), append(out, nil)
		}
		out[i] = append(out[i], r)
	}
	return out
}

// Turns returns the total number of turns, without the probes.
func (o *Options) Turns() int {
	contestants := len(o.Ranges)
	if !o.WithoutEtcd {
		contestants++
	}
	if o.Postgres != "" {
		contestants++
	}
	return o.Rounds * len(o.Rows) * contestants
}
