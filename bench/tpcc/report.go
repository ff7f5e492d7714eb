package tpcc

import "github.com/locuskv/locus/bench/load"

// Disclaimer accompanies all results.
const Disclaimer = "Derived from TPC-C, without think time. This is not an audited result, and is not comparable with one."

// Report is the result of a run on one store.
type Report struct {
	Version    string      `json:"version"` // of the store; set by the caller
	Results    []Result    `json:"results"`
	Violations []Violation `json:"violations,omitempty"`
}

// Result is the measurement of a row. Of several rounds it describes the one with the median rate, except that Rates, Errors
// and All.Failed cover them all.
type Result struct {
	Row
	// Rates has the commits per second of each round.
	Rates []float64 `json:"commits_per_second_rounds"`
	// Connections is the number of connections of a peer's client.
	Connections int `json:"connections,omitempty"`
	// All covers the commits of all five transactions, and Kinds those of each. Latencies include retries.
	All   load.Operations   `json:"all"`
	Kinds []load.Operations `json:"kinds"`
	// Retries and CPU are per commit. CPU covers the store and the terminals; 0: unknown.
	Retries float64     `json:"retries_per_commit"`
	CPU     load.Micros `json:"cpu_us_per_commit,omitempty"`
	// RolledBack counts the New-Orders with an unknown item, which are neither commits nor errors. Like Errors, it
	// includes the warm-up.
	RolledBack int64         `json:"rolled_back"`
	Errors     []load.Failed `json:"errors,omitempty"`
}

// Rate returns the mean commits per second of a row; 0 if it was not measured.
func (r *Report) Rate(row Row) float64 {
	var sum, n float64
	for _, result := range r.Results {
		if result.Row == row {
			sum, n = sum+result.All.Rate, n+1
		}
	}
	return sum / max(1, n)
}

// Rates returns the commits per second in all rounds of a row; none if it was not measured.
func (r *Report) Rates(row Row) (rates []float64) {
	for _, result := range r.Results {
		if result.Row == row {
			rates = append(rates, result.Rates...)
		}
	}
	return rates
}
