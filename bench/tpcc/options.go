package tpcc

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/base/lists"
)

// Form is a way to run the transactions.
type Form string

// The forms. All but Plain keep the year-to-date totals under keys of their own (app.Request.WholeRows).
const (
	Plain  Form = "plain"  // client transactions that only get, scan, put and delete whole rows
	Split  Form = "split"  // the same operations, with separate totals
	Hinted Form = "hinted" // client transactions with GetForUpdate, Add and View
	Native Form = "native" // procedures that are compiled into the nodes
	Guest  Form = "guest"  // procedures in Go that are compiled to WebAssembly

	// These two are Native and Guest on a layout in which each warehouse is a group in a range of its own (app.Groups).
	Grouped      Form = "grouped"
	GroupedGuest Form = "grouped-guest"
)

// Forms lists the forms.
var Forms = []Form{Plain, Split, Hinted, Native, Guest, Grouped, GroupedGuest}

// InGroups says whether the form keeps its data in app.Groups, and not in a keyspace for each table.
func (f Form) InGroups() bool { return f == Grouped || f == GroupedGuest }

// Row is one measurement.
type Row struct {
	Form      Form `json:"form"`
	Terminals int  `json:"terminals"`
}

func (r Row) String() string { return fmt.Sprintf("%s/%d", r.Form, r.Terminals) }

// Basic returns the closest row for a store that has neither hints nor procedures.
func (r Row) Basic() Row {
	if r.Form != Plain {
		r.Form = Split
	}
	return r
}

// Rows is a list of rows, and the value of the flag --rows.
type Rows []Row

func (r *Rows) String() string {
	return strings.Join(lists.Map(*r, Row.String), ",")
}

// Type names the value in the help of the flag.
func (*Rows) Type() string { return "string" }

// Set parses FORM/TERMINALS,...
func (r *Rows) Set(text string) error {
	*r = nil
	for part := range strings.SplitSeq(text, ",") {
		form, count, _ := strings.Cut(part, "/")
		terminals, err := strconv.Atoi(count)
		if err != nil {
			return fmt.Errorf("%q is not FORM/TERMINALS", part)
		}
		*r = append(*r, Row{Form(form), terminals})
	}
	return nil
}

// Options configures a run. Start from Defaults.
type Options struct {
	Warehouses int64
	// Scale is the fraction of the specification's items, customers and orders. Fewer of them conflict more often.
	Scale float64
	Rows  Rows
	// Duration and Warmup are those of each row.
	Duration, Warmup time.Duration
	// Deadline limits a transaction, including its retries.
	Deadline time.Duration
	Seed     uint64
	// PIDs are the store's processes. If there are any, the CPU time of them, of this process and of the children of all
	// these is reported.
	PIDs []int
	// Log, if not nil, is called with lines about the progress, from the goroutine that calls Run.
	Log func(string) `json:"-"`
}

// Defaults returns the default options.
func Defaults() Options {
	return Options{
		Warehouses: 2, Scale: 1, Duration: 6 * time.Second, Warmup: time.Second, Deadline: 10 * time.Second, Seed: 1,
		Rows: Rows{{Plain, 1}, {Plain, 32}, {Split, 32}, {Hinted, 32}, {Native, 32}, {Guest, 32}, {Grouped, 32}},
	}
}

// Flags defines the flags of the options.
func (o *Options) Flags(f *flag.FlagSet) {
	f.Int64Var(&o.Warehouses, "warehouses", o.Warehouses, "number of warehouses")
	f.Float64Var(&o.Scale, "scale", o.Scale, "fraction of the items, customers and orders to load, from 0.01 to 1")
	f.Var(&o.Rows, "rows", "what to measure: FORM/TERMINALS,...")
	f.DurationVar(&o.Duration, "duration", o.Duration, "duration of each measurement")
	f.DurationVar(&o.Warmup, "warmup", o.Warmup, "warm-up time before each measurement")
	f.DurationVar(&o.Deadline, "deadline", o.Deadline, "time after which a transaction fails, including its retries")
	f.Uint64Var(&o.Seed, "seed", o.Seed, "seed of the data and of the terminals' input")
}

const maxWarehouses, maxTerminals = 10_000, 10_000

// Validate checks the options. Its errors use the names of the flags.
func (o *Options) Validate() error {
	switch {
	case o.Warehouses < 1 || o.Warehouses > maxWarehouses:
		return fmt.Errorf("--warehouses %d is not between 1 and %d", o.Warehouses, maxWarehouses)
	case !(o.Scale >= 0.01 && o.Scale <= 1):
		return fmt.Errorf("--scale %v is not between 0.01 and 1", o.Scale)
	case o.Duration <= 0 || o.Deadline <= 0:
		return errors.New("--duration and --deadline must be positive")
	case o.Warmup < 0:
		return errors.New("--warmup must not be negative")
	}
	for _, r := range o.Rows {
		if !slices.Contains(Forms, r.Form) {
			return fmt.Errorf("--rows: the form %q is not one of %v", r.Form, Forms)
		}
		if r.Terminals < 1 || r.Terminals > maxTerminals {
			return fmt.Errorf("--rows: the number of terminals in %s is not between 1 and %d", r, maxTerminals)
		}
	}
	return nil
}

// Logf reports progress to Log.
func (o *Options) Logf(format string, args ...any) {
	if o.Log != nil {
		o.Log(fmt.Sprintf(format, args...))
	}
}

// size has the cardinalities of the initial population.
type size struct {
	warehouses, items int64
	// The others are for each district. Each customer has one order.
	customers, lastNames, delivered int64
}

func (o *Options) size() size {
	customers := int64(3000*o.Scale + 0.5)
	return size{o.Warehouses, int64(100_000*o.Scale + 0.5), customers, customers / 3, customers * 7 / 10}
}
