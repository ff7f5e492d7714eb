package history

import (
	"errors"
	"fmt"
	"slices"

	"github.com/anishathalye/porcupine"

	"github.com/locuskv/locus/internal/ophistory"
)

// RegisterModel is a register that begins without a value. A write of unknown outcome that never took effect can be
// placed at the end of the linearization, where no operation sees it. So the model need not decide whether it took
// effect.
var RegisterModel = porcupine.Model{
	Init: func() any { return Value{} },
	Step: func(state, input, output any) (bool, any) {
		now := ophistory.Value(state.(Value))
		ok, next := ophistory.RegisterModel.Step(now, input.(Input).shared(), output.(Output).shared())
		return ok, Value(next.(ophistory.Value))
	},
	DescribeOperation: func(input, output any) string { return Describe(input.(Input), output.(Output)) },
	DescribeState:     func(state any) string { return state.(Value).String() },
}

// LinearizabilityError reports that the history of one key is not linearizable, or could not be decided.
type LinearizabilityError struct {
	Key        string
	Operations int
	Result     porcupine.CheckResult
	// Steps is the number of steps that the search took.
	Steps int
	// Visualization is the file that shows the history; empty if there is none.
	Visualization string
}

func (e *LinearizabilityError) Error() string { return (*ophistory.LinearizabilityError)(e).Error() }

// CheckRegisters checks the histories of all keys. Its verdict depends only on the histories, because the search is
// limited by steps and not by time. If a history is wrong, its visualization is written to the file picture, unless
// that is empty. The check is fast if no value is written to a key twice.
func CheckRegisters(ops []Operation, picture string) error {
	err := ophistory.CheckRegisters(sharedOperations(ops), picture)
	if e, ok := errors.AsType[*ophistory.LinearizabilityError](err); ok {
		return (*LinearizabilityError)(e)
	}
	return err
}

// ValueError reports that a read returned a value that was never written, or that has another timestamp than its writer
// was told.
type ValueError struct {
	Read   Operation
	Reason string
}

func (e *ValueError) Error() string {
	return fmt.Sprintf("history: %s: %s", Describe(e.Read.Input, e.Read.Output), e.Reason)
}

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
			return &ValueError{o, "nobody wrote this value"}
		case w.Output.Failed:
			return &ValueError{o, "its writer was told that the write did not happen"}
		case w.wrote() && w.Output.Timestamp != o.Output.Timestamp:
			return &ValueError{o, fmt.Sprintf("its writer was told the timestamp %d", w.Output.Timestamp)}
		case w.Call > o.Return:
			return &ValueError{o, "it was written later"}
		}
	}
	return nil
}

// CheckVersions checks that a timestamp names one version of a key: all operations that report it have written or found
// the same value, and at most one has written. The error is a *ValueError.
func CheckVersions(ops []Operation) error {
	shared := sharedOperations(ops)
	err := ophistory.CheckVersions(shared)
	if e, ok := errors.AsType[*ophistory.ValueError](err); ok {
		return &ValueError{ops[slices.Index(shared, e.Read)], e.Reason}
	}
	return err
}
