package soak

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/text/units"
)

// Target is a row of the summary.
type Target struct {
	Name     string  `json:"name"`
	Measured string  `json:"measured"`
	Verdict  Verdict `json:"verdict"`
}

// Verdict says whether a target was met.
type Verdict string

// The verdicts. A target is not judged if the run can't show it, for example because it was too short.
const (
	Met       Verdict = "met"
	Missed    Verdict = "missed"
	NotJudged Verdict = "not judged"
)

const (
	// retention is how long nodes keep old versions, and thus records that have expired.
	retention = 10 * time.Minute
	// levelGrowth is the growth of the disk use, as a share of the bytes written, up to which it counts as level.
	levelGrowth = 0.1
	tooShort    = "the run was too short"
)

func verdict(met bool) Verdict {
	if met {
		return Met
	}
	return Missed
}

// summarize compares the measurements with the targets. err is the error of the run.
func (r *Report) summarize(o Options, err error) {
	r.OK = err == nil
	for _, s := range r.Samples {
		if s.Phase != phaseRestart {
			r.Elections.add(s.Elections)
		}
	}
	r.Targets = []Target{
		r.latencyTarget(), r.steadinessTarget(o), r.amplificationTarget(), r.levelTarget(o), r.memoryTarget(o), r.restartTarget(),
		{"no failed request", strconv.Itoa(r.FailedRequests), verdict(r.FailedRequests == 0)},
		{"no stall warning", strconv.Itoa(r.StallWarnings), verdict(r.StallWarnings == 0)},
		r.leaseTarget(),
	}
}

// samplesOf returns the samples of a phase that have at least a given length.
func (r *Report) samplesOf(phase string, least time.Duration) []Sample {
	return slices.DeleteFunc(slices.Clone(r.Samples), func(s Sample) bool { return s.Phase != phase || s.Seconds < least.Seconds() })
}

func (r *Report) latencyTarget() Target {
	const name = "second client during the load: p99 250 ms, worst 1 s"
	l := r.DuringLoad
	if l.Requests == 0 {
		return Target{name, tooShort, NotJudged}
	}
	text := fmt.Sprintf("p50 %.0f ms, p99 %.0f ms, worst %.0f ms", l.P50, l.P99, l.Worst)
	return Target{name, text, verdict(l.P99 <= 250 && l.Worst <= 1000 && l.Failures == 0)}
}

func (r *Report) steadinessTarget(o Options) Target {
	name := fmt.Sprintf("slowest %s of the load at least half the median", o.Interval)
	rates := lists.Map(r.samplesOf(phaseLoad, o.Interval), Sample.Rate)
	if len(rates) < 3 {
		return Target{name, tooShort, NotJudged}
	}
	slowest, usual := slices.Min(rates), load.Median(rates)
	return Target{name, fmt.Sprintf("%.0f records/s, median %.0f", slowest, usual), verdict(slowest > 0 && slowest >= usual/2)}
}

func (r *Report) amplificationTarget() Target {
	const name = "bytes written to disk at most 8 times those loaded"
	var written, device, loaded int64
	for _, s := range r.samplesOf(phaseLoad, 0) {
		written += s.WrittenBytes
		device += s.DeviceBytes
		loaded += int64(s.Records) * recordBytes
	}
	if loaded == 0 || written <= 0 {
		return Target{name, "no writes to a disk were counted", NotJudged}
	}
	text := fmt.Sprintf("%.1f times (%s a node)", float64(written)/float64(loaded), units.Bytes(written))
	if device > 0 {
		text += fmt.Sprintf("; %.1f times at the device", float64(device)/float64(loaded))
		written = min(written, device) // both can be too high: see written.go
	}
	return Target{name, text, verdict(written <= 8*loaded)}
}

// levelTarget compares the peaks of the disk use in the last two quarters of the expire phase. Peaks, because compactions
// make the disk use a sawtooth.
func (r *Report) levelTarget(o Options) Target {
	const name = "disk use levels off under writes with a TTL"
	samples := r.samplesOf(phaseExpire, o.Interval)
	quarter := len(samples) / 4
	var before, after, written int64
	for i := len(samples) - quarter; i < len(samples); i++ {
		earlier, s := samples[i-quarter], samples[i]
		before, after = max(before, earlier.EngineBytes+earlier.LogBytes), max(after, s.EngineBytes+s.LogBytes)
		written += int64(s.Records) * recordBytes
	}
	if written == 0 {
		return Target{name, tooShort, NotJudged}
	}
	text := fmt.Sprintf("peak %s, then %s with %s more written", units.Bytes(before), units.Bytes(after), units.Bytes(written))
	if need := 2 * (retention + o.TTL); time.Duration(len(samples)+1)*o.Interval < need {
		return Target{name, fmt.Sprintf("%s; needs %s", text, need), NotJudged}
	}
	return Target{name, text, verdict(float64(after-before) <= levelGrowth*float64(written))}
}

func (r *Report) memoryTarget(o Options) Target {
	const name = "anonymous memory of a node below its --memory"
	var peak int64
	for _, s := range r.Samples {
		peak = max(peak, s.Memory)
	}
	if o.MemoryTarget == 0 {
		return Target{name, units.Bytes(peak) + "; no budget was given", NotJudged}
	}
	return Target{name, units.Bytes(peak) + " of " + units.Bytes(o.MemoryTarget), verdict(peak < o.MemoryTarget)}
}

func (r *Report) restartTarget() Target {
	const name = "restart within 1.5 times that at a tenth of the size"
	if len(r.Restarts) < 2 {
		return Target{name, tooShort, NotJudged}
	}
	small, large := load.Median(r.Restarts[0].Serving), load.Median(r.Restarts[1].Serving)
	return Target{name, fmt.Sprintf("%.2f times (%.2f s, then %.2f s)", large/small, small, large), verdict(large <= 1.5*small)}
}

func (r *Report) leaseTarget() Target {
	const name = "no range loses its leaseholder without a fault"
	e := r.Elections
	if !r.TransfersKnown && e.Unexplained() > 0 {
		return Target{name, fmt.Sprintf("at most %d (%d elections, %d splits, transfers unknown)", e.Unexplained(), e.Won, e.Splits), NotJudged}
	}
	return Target{name, fmt.Sprintf("%d (%d elections, %d splits, %d transfers)", e.Unexplained(), e.Won, e.Splits, e.Transfers), verdict(e.Unexplained() == 0)}
}
