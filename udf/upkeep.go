package udf

// WithUpkeep returns a read-write function like f whose calls count as upkeep if is reports so for their encoded
// argument, or always if is is nil. is runs on a range's sequencer, so it must be fast and must not panic.
//
// Upkeep only records who works on existing data or holds it, as the claim of a job or the renewal of a lock does. A
// nearly full disk, which refuses other puts, takes those of upkeep at a limited rate.
func WithUpkeep(f Function, is func(arg []byte) bool) Function {
	n := *f.native()
	n.upkeep = is
	if is == nil {
		n.upkeep = func([]byte) bool { return true }
	}
	return &n
}

// IsUpkeep reports whether a call with this argument was declared as upkeep.
func (n *native) IsUpkeep(arg []byte) bool { return n.upkeep != nil && n.upkeep(arg) }
