package ophistory

import (
	"path/filepath"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

// op returns an operation of client c on key k in [call, ret].
func op(c int, call, ret Instant, in Input, out Output) Operation {
	in.Key = "k"
	return Operation{Client: c, Input: in, Output: out, Call: call, Return: ret}
}

func put(v string) Input            { return Input{Kind: Put, New: Of(v)} }
func cas(old, next Value) Input     { return Input{Kind: CompareAndSwap, Old: old, New: next} }
func at(ts uint64) Output           { return Output{Timestamp: ts} }
func saw(v Value, ts uint64) Output { return Output{Value: v, Timestamp: ts} }
func mismatch(v Value, ts uint64) Output {
	return Output{Failed: true, Value: v, Timestamp: ts}
}

var (
	get     = Input{Kind: Get}
	remove  = Input{Kind: Delete}
	none    = Value{}
	unknown = Output{Unknown: true}
)

// TestUndecidedIsAnError: a history that takes too many steps to decide is an error.
func TestUndecidedIsAnError(t *testing.T) {
	var ops []Operation
	for i := range 40 { // all writes are concurrent with one value, and none of the reads can be explained
		ops = append(ops, op(i, 1, 1000, put(string(rune('a'+i/2))), at(1)))
		ops = append(ops, op(100+i, 1, 1000, get, saw(Of("never written"), 1)))
	}
	picture := filepath.Join(t.TempDir(), "history.html")
	var bad *LinearizabilityError
	require.ErrorAs(t, CheckRegisters(ops, picture), &bad)
	require.Equal(t, porcupine.Unknown, bad.Result)
	require.Equal(t, stepLimit, bad.Steps)
	require.FileExists(t, picture)
}
