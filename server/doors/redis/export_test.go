package redisdoor

// Free returns how much of Options.MaxBytes is free.
func (d *Door) Free() int64 { return d.memory.free.Load() }

// MaxUnsent bounds the answers that wait for a client.
const MaxUnsent = maxUnsent

// Delayed returns options with which the process always, or never, seems to have just paused.
func Delayed(is bool) Options { return Options{delayed: &is} }
