package ophistory

import "math"

// Instant is a time on a monotonic clock, in nanoseconds.
type Instant int64

// Never is the return time of an operation of unknown outcome.
const Never Instant = math.MaxInt64

// Kind is the kind of an operation.
type Kind uint8

// The kinds.
const (
	Get Kind = iota
	Put
	CompareAndSwap
	Delete
)

func (k Kind) String() string { return [...]string{"get", "put", "cas", "delete"}[k] }

// Value is the content of a register. The zero value means that the key does not exist.
type Value struct {
	Exists bool
	Data   string
}

// Of returns an existing value.
func Of(data string) Value { return Value{true, data} }

func (v Value) String() string {
	if !v.Exists {
		return "none"
	}
	return v.Data
}

// Input is the request of an operation.
type Input struct {
	Kind Kind
	Key  string
	Old  Value // CompareAndSwap: the expected value
	New  Value // Put, CompareAndSwap
}

// Output is the answer to an operation.
type Output struct {
	// Unknown says that the outcome is unknown. The other fields have no meaning then.
	Unknown bool
	// Failed says that the comparison did not hold. Value is the current value then.
	Failed bool
	// Value is the value that a Get or a failed comparison found.
	Value Value
	// Timestamp is that of the write, or of the value that was read; 0 if there is none.
	Timestamp uint64
}

// Operation is one operation of a client.
type Operation struct {
	Client       int
	Input        Input
	Output       Output
	Call, Return Instant
}

// wrote says whether the operation certainly took effect as a write.
func (o *Operation) wrote() bool {
	return o.Input.Kind != Get && !o.Output.Unknown && !o.Output.Failed
}
