package functions

import (
	"slices"
	"time"

	"github.com/locuskv/locus/bench/load"
)

// Report is the result of the benchmark, also in JSON.
type Report struct {
	Version string    `json:"version"`
	System  string    `json:"system"`
	CPUs    int       `json:"cpus"`
	Begun   time.Time `json:"begun"`
	Seconds float64   `json:"seconds"`
	Flights int       `json:"flights"`
	Data    string    `json:"data"` // description of where the flights came from
	Rounds  int       `json:"rounds"`
	Quick   bool      `json:"quick,omitempty"`
	Redis   string    `json:"redis"`  // its version, or why it was not measured
	DuckDB  string    `json:"duckdb"` // its version, or why it was not measured
	// LoadBefore and LoadAfter are the machine's load averages over one minute; empty if the system does not report
	// them.
	LoadBefore string `json:"load_before,omitempty"`
	LoadAfter  string `json:"load_after,omitempty"`
	Rows       []*Row `json:"rows"`
}

// Row is a row of the table, with everything that was compared for it.
type Row struct {
	Name       string      `json:"name"`
	Title      string      `json:"title"`
	Contenders []Contender `json:"contenders"`
	Aims       []Aim       `json:"aims"`
	Notes      []string    `json:"notes,omitempty"`
	// Skipped lists what is missing, and why.
	Skipped []string `json:"skipped,omitempty"`
	Failed  string   `json:"failed,omitempty"`
	// Summary has one entry for each method, in a row that measures all three cases.
	Summary []Times `json:"summary,omitempty"`
}

// Times has the median times of a method, in milliseconds.
type Times struct {
	Name        string  `json:"name"`
	Cold        float64 `json:"cold_ms"`
	NewQuestion float64 `json:"new_question_ms"`
	Repeated    float64 `json:"repeated_ms"`
}

// Contender is one way to do the work of a row.
type Contender struct {
	State string `json:"state,omitempty"` // warm, cold, or the distance of the client
	Case  string `json:"case,omitempty"`  // for an aggregate over the flights: cold, new question or repeated
	Name  string `json:"name"`
	Unit  string `json:"unit"`
	Series
	// Received is the number of bytes that the client received, the median of the turns; 0: not measured.
	Received float64 `json:"received_bytes,omitempty"`
}

// Series is a series of measurements.
type Series struct {
	Median  float64   `json:"median"`
	Min     float64   `json:"min"`
	Max     float64   `json:"max"`
	Samples []float64 `json:"samples"` // in the order of the rounds
}

func seriesOf(samples []float64) Series {
	s := Series{Samples: samples, Median: load.Median(samples)}
	if len(samples) > 0 {
		s.Min, s.Max = slices.Min(samples), slices.Max(samples)
	}
	return s
}

// Aim is a target value with the measured value.
type Aim struct {
	State  string  `json:"state,omitempty"`
	What   string  `json:"what"`
	Unit   string  `json:"unit"` // x: times
	Want   float64 `json:"want"`
	AtMost bool    `json:"at_most"` // Want is an upper bound, not a lower one
	Got    float64 `json:"got"`
	Met    bool    `json:"met"`
}

func (r *Row) aim(state, what, unit string, got, want float64, atMost bool) {
	met := got >= want
	if atMost {
		met = got <= want
	}
	r.Aims = append(r.Aims, Aim{State: state, What: what, Unit: unit, Want: want, AtMost: atMost, Got: got, Met: met})
}

// skip notes that something is missing, once.
func (r *Row) skip(what string) {
	if !slices.Contains(r.Skipped, what) {
		r.Skipped = append(r.Skipped, what)
	}
}

// times returns a/b, or 0 if b is 0.
func times(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}
