package soak

import (
	"fmt"
	"time"

	"github.com/locuskv/locus/internal/text/units"
)

// Options configure a run. Start from Defaults.
type Options struct {
	Binary   string   // the locus binary that the nodes run
	NodeArgs []string // further arguments of each "locus start"
	Parent   string   // where the run's directory is made; empty: the system's directory for temporary files
	Keep     bool     // keep the nodes' data after the run

	Bytes int64   // size of the keys and values that are loaded; each node stores all of them
	Churn float64 // the share of the records that is overwritten; as many others are deleted
	Kill  bool    // restart nodes with SIGKILL instead of SIGTERM

	TTL         time.Duration // time to live of the records of the expire phase
	TTLDuration time.Duration // length of that phase; 0 leaves it out
	TTLRate     int           // its records per second

	// MemoryTarget is the anonymous memory, in bytes, that a node should stay below. 0: memory is only reported.
	MemoryTarget int64
	Interval     time.Duration // length of a sample
	OnSample     func(Sample)  // if not nil, it is called with each sample, one at a time
}

// Defaults returns the options of a run of about a minute.
func Defaults() Options {
	return Options{Bytes: 100e6, Churn: 0.02, TTL: 5 * time.Second, TTLDuration: 20 * time.Second, TTLRate: 1000, Interval: 10 * time.Second}
}

// Validate returns an error that names the flag of an invalid option.
func (o Options) Validate() error {
	switch {
	case o.Bytes < 1e6 || o.Bytes > 4e12: // the sum of the records' numbers fits an int64
		return fmt.Errorf("--size %s is not between 1 MB and 4 TB", units.Bytes(o.Bytes))
	case !(o.Churn >= 0 && o.Churn <= 0.5):
		return fmt.Errorf("--churn %v is not between 0 and 0.5", o.Churn)
	case o.TTL < time.Millisecond:
		return fmt.Errorf("--ttl %s is below 1ms", o.TTL)
	case o.TTLDuration < 0 || o.TTLDuration > 1000*time.Hour:
		return fmt.Errorf("--ttl-duration %s is not between 0 and 1000h", o.TTLDuration)
	case o.TTLRate < 1 || o.TTLRate > 1e6:
		return fmt.Errorf("--ttl-rate %d is not between 1 and 1000000", o.TTLRate)
	case o.Interval < 100*time.Millisecond:
		return fmt.Errorf("--interval %s is below 100ms", o.Interval)
	}
	return nil
}

// diskNeeded estimates the most disk space that the nodes take together. It assumes that nothing is reclaimed, and adds
// half for compactions, and a fixed amount for each node's log, memtables and reserve.
func (o Options) diskNeeded() int64 {
	written := float64(o.Bytes)*(1+o.Churn) + o.TTLDuration.Seconds()*float64(o.TTLRate)*recordBytes
	return nodeCount * (int64(1.5*written) + 1<<30)
}
