package client

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
)

// Plan describes the work of a run before it begins. Explain reports it.
type Plan struct {
	Timestamp Timestamp
	Ranges    []PlannedRange // in key order; with Continue only those that are left
	Sample    Sample
	// Access has a sentence for each table that a query reads: which index it uses, or why it uses none.
	Access []string
}

// PlannedRange is a range that the run will read.
type PlannedRange struct {
	Range       RangeID // 0: no range is known for this part of the span
	Leaseholder StoreID // 0: not known
	// Records and Bytes are estimates for the whole range. If Part is true, the span covers only a part of the range,
	// so the run reads at most that much.
	Records, Bytes uint64
	Part           bool
}

// Sample says what the function read and used in a trial on the beginnings of a few ranges, whose result was
// discarded. Fuel is in instructions.
type Sample struct {
	Ranges, Records, Bytes, Fuel uint64
}

// Records estimates how many records the run will read. A range that is only partly in the span counts fully.
func (p Plan) Records() uint64 {
	return lists.Sum(p.Ranges, func(r PlannedRange) uint64 { return r.Records })
}

// Fuel estimates the fuel that the run will use, from the sample; 0 if the sample has no records.
func (p Plan) Fuel() uint64 {
	if p.Sample.Records == 0 {
		return 0
	}
	return uint64(float64(p.Sample.Fuel) / float64(p.Sample.Records) * float64(p.Records()))
}

// RangeAccount is the cost of a run on one range.
type RangeAccount struct {
	Range                RangeID
	Store                StoreID // the store that did the last part of the work
	Records, Bytes, Fuel uint64
	// Time is the sum of the durations of all requests to the range, including the time that they waited on the
	// store.
	Time time.Duration
	// Requests is the number of requests that did a part of the work, and Failed the number of those that had to be
	// repeated.
	Requests, Failed uint64
	// Remembered is how many of the records did not have to be read, because the store had cached the function's
	// partial result.
	Remembered uint64
	// FromColumns is how many of the records were read from cached columns, and Decoded how many had their fields
	// decoded. Both are 0 for a function that does not declare its fields.
	FromColumns, Decoded uint64
}

// Explain calls plan with the planned work before the run begins, and account with the cost of each range at its end,
// in the order in which the ranges were first asked. Either function may be nil. Both run on the goroutine of Run, or
// of the loop over Stream. The account is kept by the node that coordinates the run: if another node took over, the
// work before that is missing. DB.QueryRows reports only the Timestamp and the Access of a plan, and no account.
func Explain(plan func(Plan), account func([]RangeAccount)) RunOption {
	return runOptionFunc(func(o *runOptions) {
		o.explain = true
		if plan != nil {
			o.plan = plan
		}
		if account != nil {
			o.account = account
		}
	})
}

func planOf(m *locuspb.Plan) Plan {
	p := Plan{
		Timestamp: Timestamp(m.Timestamp), Access: m.Access,
		Sample: Sample{m.SampleRanges, m.SampleRecords, m.SampleBytes, m.SampleFuel},
	}
	for _, r := range m.Ranges {
		p.Ranges = append(p.Ranges, PlannedRange{RangeID(r.RangeId), StoreID(r.LeaseholderStore), r.Records, r.Bytes, r.Part})
	}
	return p
}

func accountOf(list []*locuspb.RangeAccount) []RangeAccount {
	out := make([]RangeAccount, 0, len(list))
	for _, a := range list {
		out = append(out, RangeAccount{
			Range: RangeID(a.RangeId), Store: StoreID(a.Store), Records: a.Records, Bytes: a.Bytes, Fuel: a.Fuel,
			Time: time.Duration(a.TimeUs) * time.Microsecond, Requests: a.Requests, Failed: a.Failed,
			Remembered: a.Remembered, FromColumns: a.FromColumns, Decoded: a.Decoded,
		})
	}
	return out
}
