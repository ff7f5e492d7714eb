package history

import "fmt"

// CheckValues compares each read with the write of its value. REQUIRES: no value is written to a key twice.
func CheckValues(ops []Operation) error {
	type writtenValue struct{ key, data string }
	writes := make(map[writtenValue]*Operation)
	for i := range ops {
		o := &ops[i]
		if o.Input.New.Exists {
			writes[writtenValue{o.Input.Key, o.Input.New.Data}] = o
		}
	}
	for _, o := range ops {
		if o.Output.Unknown || !o.Output.Value.Exists {
			continue
		}
		w := writes[writtenValue{o.Input.Key, o.Output.Value.Data}]
		switch {
		case w == nil:
			return &ValueError{Read: o, Reason: "nobody wrote this value"}
		case w.Output.Failed:
			return &ValueError{Read: o, Reason: "its writer was told that the write did not happen"}
		case wrote(w) && w.Output.Timestamp != o.Output.Timestamp:
			return &ValueError{Read: o, Reason: fmt.Sprintf("its writer was told the timestamp %d", w.Output.Timestamp)}
		case w.Call > o.Return:
			return &ValueError{Read: o, Reason: "it was written later"}
		}
	}
	return nil
}

// wrote says whether an operation certainly took effect as a write.
func wrote(o *Operation) bool { return o.Input.Kind != Get && !o.Output.Unknown && !o.Output.Failed }
