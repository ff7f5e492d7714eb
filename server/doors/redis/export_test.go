//go:build integration

package redisdoor

// Free returns how much of Options.MaxBytes is free.
func (d *Door) Free() int64 { return d.o.MaxBytes - d.memory.Total() - d.unsent.Usage()[0].Used }

// MaxUnsent bounds the answers that wait for a client.
const MaxUnsent = maxUnsent

// NeedsTransaction reports whether the door runs commands as a transaction after their call has failed.
func NeedsTransaction(err error) bool { return needsTransaction(err) }

// Delayed returns options with which the process always, or never, seems to have just paused.
func Delayed(is bool) Options { return Options{delayed: &is} }
