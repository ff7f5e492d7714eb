package fncmd

import (
	"fmt"
	"strconv"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// PlanJSON is the plan of a run, in --output json.
type PlanJSON struct {
	Timestamp        string             `json:"timestamp"`
	EstimatedRecords uint64             `json:"estimated_records"`
	EstimatedFuel    uint64             `json:"estimated_fuel"`
	Sample           sampleJSON         `json:"sample"`
	Ranges           []plannedRangeJSON `json:"ranges"`
	Access           []string           `json:"access,omitempty"`
}

type sampleJSON struct {
	Ranges  uint64 `json:"ranges"`
	Records uint64 `json:"records"`
	Bytes   uint64 `json:"bytes"`
	Fuel    uint64 `json:"fuel"`
}

type plannedRangeJSON struct {
	Range       uint64 `json:"range"`
	Leaseholder uint64 `json:"leaseholder"`
	Records     uint64 `json:"records"`
	Bytes       uint64 `json:"bytes"`
	Part        bool   `json:"part"` // the run reads only a part of the range
}

// TookJSON is the work that a run did on one range.
type TookJSON struct {
	Range      uint64  `json:"range"`
	Store      uint64  `json:"store"`
	Records    uint64  `json:"records"`
	Remembered uint64  `json:"remembered"` // records that did not have to be read
	Bytes      uint64  `json:"bytes"`
	Fuel       uint64  `json:"fuel"`
	Seconds    float64 `json:"seconds"`
	Requests   uint64  `json:"requests"`
	Failed     uint64  `json:"failed"`

	FromColumns uint64 `json:"from_columns"` // records that were read from cached columns
	Decoded     uint64 `json:"decoded"`      // records whose fields were decoded
}

// Explain returns the option behind --explain, which prints the plan of a run and then its work on each range.
func Explain(env *cli.Env) client.RunOption {
	plan := func(p client.Plan) { printPlan(env, p) }
	return client.Explain(plan, func(ranges []client.RangeAccount) { printAccount(env, ranges) })
}

// printPlan prints what a run is going to do. It writes to the error stream, so that standard output has the result
// alone.
func printPlan(env *cli.Env, p client.Plan) {
	if env.JSON() {
		out := PlanJSON{
			Timestamp: p.Timestamp.String(), EstimatedRecords: p.Records(), EstimatedFuel: p.Fuel(), Sample: sampleJSON(p.Sample),
			Ranges: []plannedRangeJSON{}, Access: p.Access,
		}
		for _, r := range p.Ranges {
			out.Ranges = append(out.Ranges, plannedRangeJSON{uint64(r.Range), uint64(r.Leaseholder), r.Records, r.Bytes, r.Part})
		}
		_ = output.JSONLine(env.Err, map[string]any{"plan": out})
		return
	}
	for _, access := range p.Access {
		fmt.Fprintln(env.Err, "access:", output.Printable([]byte(access)))
	}
	if len(p.Ranges) == 0 { // as in a pipeline
		fmt.Fprintf(env.Err, "plan: at %s\n", p.Timestamp)
		return
	}
	most := ""
	t := output.NewTable(">range", ">leaseholder", ">records", ">size")
	for _, r := range p.Ranges {
		row := []string{"r" + strconv.FormatUint(uint64(r.Range), 10), "s" + strconv.FormatUint(uint64(r.Leaseholder), 10), "~" + output.Count(r.Records), "~" + output.Bytes(r.Bytes)}
		if r.Range == 0 {
			row[0] = "not known"
		}
		if r.Leaseholder == 0 {
			row[1] = "not known"
		}
		if r.Part {
			row[2], most = "<"+row[2][1:], "at most "
		}
		t.Row(row...)
	}
	fmt.Fprintf(env.Err, "plan: %s at %s, %sabout %s records", output.Quantity(len(p.Ranges), "range"), p.Timestamp, most, output.Count(p.Records()))
	if p.Sample.Records > 0 {
		fmt.Fprintf(env.Err, " and %s fuel, by a sample of %s records of %s", output.Count(p.Fuel()), output.Count(p.Sample.Records), output.Quantity(int(p.Sample.Ranges), "range"))
	}
	fmt.Fprintln(env.Err)
	_ = t.Write(env.Err, "  ")
}

// printAccount prints the work that a run did on each range, also to the error stream.
func printAccount(env *cli.Env, ranges []client.RangeAccount) {
	if env.JSON() {
		out := []TookJSON{}
		for _, r := range ranges {
			out = append(out, TookJSON{uint64(r.Range), uint64(r.Store), r.Records, r.Remembered, r.Bytes, r.Fuel, r.Time.Seconds(), r.Requests, r.Failed, r.FromColumns, r.Decoded})
		}
		_ = output.JSONLine(env.Err, map[string]any{"took": out})
		return
	}
	var sum client.RangeAccount
	t := output.NewTable(">range", ">store", ">records", ">remembered", ">size", ">fuel", ">time", ">requests", ">failed", ">from columns", ">decoded")
	row := func(name, store string, r client.RangeAccount) {
		t.Row(name, store, output.Count(r.Records), output.Count(r.Remembered), output.Bytes(r.Bytes), output.Count(r.Fuel), output.Duration(r.Time),
			strconv.FormatUint(r.Requests, 10), strconv.FormatUint(r.Failed, 10), output.Count(r.FromColumns), output.Count(r.Decoded))
	}
	for _, r := range ranges {
		row("r"+strconv.FormatUint(uint64(r.Range), 10), "s"+strconv.FormatUint(uint64(r.Store), 10), r)
		sum.Records = sum.Records + r.Records
		sum.Bytes = sum.Bytes + r.Bytes
		sum.Fuel = sum.Fuel + r.Fuel
		sum.Time = sum.Time + r.Time
		sum.Requests = sum.Requests + r.Requests
		sum.Failed = sum.Failed + r.Failed
		sum.Remembered = sum.Remembered + r.Remembered
		sum.FromColumns, sum.Decoded = sum.FromColumns+r.FromColumns, sum.Decoded+r.Decoded
	}
	row("all", "", sum)
	fmt.Fprintln(env.Err, "took:")
	_ = t.Write(env.Err, "  ")
}
