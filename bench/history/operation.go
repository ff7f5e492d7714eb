package history

import "github.com/locuskv/locus/internal/ophistory"

// Instant is a time on the recorder's monotonic clock, in nanoseconds.
type Instant int64

// Never is the return time of an operation of unknown outcome.
const Never = Instant(ophistory.Never)

// Kind is the kind of an operation.
type Kind uint8

// The kinds.
const (
	Get            = Kind(ophistory.Get)
	Put            = Kind(ophistory.Put)
	CompareAndSwap = Kind(ophistory.CompareAndSwap)
	Delete         = Kind(ophistory.Delete)
)

func (k Kind) String() string { return ophistory.Kind(k).String() }

// Value is the content of a register. The zero value means that the key does not exist.
type Value struct {
	Exists bool
	Data   string
}

// Of returns an existing value.
func Of(data string) Value { return Value{true, data} }

func (v Value) String() string { return ophistory.Value(v).String() }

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

// Describe formats an operation as one line.
func Describe(in Input, out Output) string { return ophistory.Describe(in.shared(), out.shared()) }

func (in Input) shared() ophistory.Input {
	return ophistory.Input{
		Kind: ophistory.Kind(in.Kind), Key: in.Key, Old: ophistory.Value(in.Old), New: ophistory.Value(in.New),
	}
}

func (o Output) shared() ophistory.Output {
	return ophistory.Output{Unknown: o.Unknown, Failed: o.Failed, Value: ophistory.Value(o.Value), Timestamp: o.Timestamp}
}

// sharedOperations converts operations for package ophistory.
func sharedOperations(ops []Operation) []ophistory.Operation {
	out := make([]ophistory.Operation, len(ops))
	for i, o := range ops {
		out[i] = ophistory.Operation{
			Client: o.Client, Input: o.Input.shared(), Output: o.Output.shared(),
			Call: ophistory.Instant(o.Call), Return: ophistory.Instant(o.Return),
		}
	}
	return out
}
