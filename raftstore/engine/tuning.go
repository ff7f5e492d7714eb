package engine

// Tuning adjusts how the engine uses memory and the disk. The zero value is the default.
type Tuning struct{}
