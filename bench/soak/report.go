package soak

import (
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/bench/cluster"
)

// Report is the result of a run.
type Report struct {
	System   string    `json:"system"`
	CPUs     int       `json:"cpus"`
	Begun    time.Time `json:"begun"`
	Bytes    int64     `json:"bytes"` // Options.Bytes
	NodeArgs []string  `json:"node_args"`

	// OK says that all phases ran without a wrong answer, a failed request or a crash.
	OK      bool     `json:"ok"`
	Targets []Target `json:"targets"`

	DuringLoad     Latency   `json:"second_client_during_load"`
	Restarts       []Restart `json:"restarts"`
	FailedRequests int       `json:"failed_requests"` // of both clients
	Elections      Elections `json:"elections"`       // outside of the restarts
	// Queries has, for each function phase, the seconds that the query over all records and its repetitions took.
	Queries [][]float64 `json:"query_seconds"`
	// TransfersKnown is false if the nodes are of a release that does not count transfers of leases.
	TransfersKnown bool           `json:"transfers_known"`
	Warnings       map[string]int `json:"warnings"` // warnings and errors in the nodes' logs, by kind
	StallWarnings  int            `json:"stall_warnings"`
	Samples        []Sample       `json:"samples"`

	Dir   string   `json:"dir,omitempty"` // has the logs and dumps; empty if it was removed
	Dumps []string `json:"goroutine_dumps"`
}

// Sample is one interval of a phase. Sizes, memory and files are those of the node that has most.
type Sample struct {
	Phase        string  `json:"phase"`
	At           float64 `json:"at_seconds"` // its end, from the beginning of the run
	Seconds      float64 `json:"seconds"`
	Records      uint64  `json:"records"` // acknowledged writes of the first client
	Second       Latency `json:"second_client"`
	EngineBytes  int64   `json:"engine_bytes"`
	LogBytes     int64   `json:"log_bytes"`
	WrittenBytes int64   `json:"written_bytes"`  // to disk during the interval; the mean of the nodes
	DeviceBytes  int64   `json:"device_bytes"`   // a third of all writes to the nodes' block device; 0 if unknown
	Memory       int64   `json:"rss_anon_bytes"` // the peak
	OpenFiles    int     `json:"open_files"`
	Ranges       int     `json:"ranges"`
	// Leaderless is the peak number of ranges without a leaseholder. A split or a transfer can show here, too.
	Leaderless int       `json:"ranges_without_leaseholder"`
	Elections  Elections `json:"elections"`
}

// Rate returns the records per second.
func (s Sample) Rate() float64 { return float64(s.Records) / s.Seconds }

// Latency describes requests of the second client, including those that failed.
type Latency struct {
	Requests int     `json:"requests"`
	Failures int     `json:"failures"`
	P50      float64 `json:"p50_ms"`
	P99      float64 `json:"p99_ms"`
	Worst    float64 `json:"worst_ms"`
}

func latencyOf(requests []request) Latency {
	l := Latency{Requests: len(requests)}
	if len(requests) == 0 {
		return l
	}
	ms := make([]float64, len(requests))
	for i, r := range requests {
		ms[i] = float64(r.took) / float64(time.Millisecond)
		if r.failed {
			l.Failures++
		}
	}
	slices.Sort(ms)
	l.P50 = ms[len(ms)/2]
	l.P99 = ms[len(ms)*99/100]
	l.Worst = ms[len(ms)-1]
	return l
}

// Restart has, for each node, the seconds from the start of its process until it served, and until the cluster was healthy.
type Restart struct {
	Bytes   int64     `json:"bytes"` // of the records at that time
	Serving []float64 `json:"serving_seconds"`
	Healthy []float64 `json:"healthy_seconds"`
}

// Elections counts the elections that were won, and the deliberate events that cause one each.
type Elections struct {
	Won       int `json:"won"`
	Splits    int `json:"splits"`
	Transfers int `json:"transfers"`
}

// Unexplained returns how often a range has lost its leaseholder. A split or transfer that is under way when the counting
// begins or ends makes it wrong by one.
func (e Elections) Unexplained() int { return max(0, e.Won-e.Splits-e.Transfers) }

func (e *Elections) add(more Elections) {
	e.Won += more.Won
	e.Splits += more.Splits
	e.Transfers += more.Transfers
}

func (r *Report) readLogs(nodes []*cluster.Node) error {
	r.Warnings = make(map[string]int)
	for _, n := range nodes {
		messages, err := n.Messages()
		if err != nil {
			return err
		}
		for m, count := range messages {
			if m.Level != "WARN" && m.Level != "ERROR" {
				continue
			}
			r.Warnings[m.Text] += count
			if strings.Contains(strings.ReplaceAll(m.Text, "install", ""), "stall") {
				r.StallWarnings += count
			}
		}
	}
	return nil
}
