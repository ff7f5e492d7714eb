package meter

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// dispatching returns a body in the form of a Go function, whose parts have different costs and jump at random. The global
// counts the parts that ran, and ends the function. pad goes before each br of a jump, and head before the br_table.
func dispatching(seed uint64, head, pad []byte) []byte {
	const parts = 6
	rng := rand.New(rand.NewPCG(seed, 0))
	b := slices.Concat([]byte{opLoop, typeEmpty}, bytes.Repeat([]byte{opBlock, typeEmpty}, parts), head, local(opLocalGet, 0))
	b = append(b, opBrTable, parts-1)
	for _, target := range rng.Perm(parts) {
		b = append(b, byte(target))
	}
	for i := range parts {
		b = slices.Concat(b, []byte{opEnd}, bytes.Repeat([]byte{opI32Const, 0, opDrop}, 1<<i),
			local(opGlobalGet, 0), number(1), add, local(opGlobalSet, 0),
			local(opGlobalGet, 0), number(50), equal, []byte{opIf, typeEmpty, opReturn, opEnd})
		jump := slices.Concat(number(rng.Int64N(parts+2)-1), local(opLocalSet, 0))
		switch rng.IntN(6) {
		case 0: // not a constant
			jump = slices.Concat(number(1), number(2), add, local(opLocalSet, 0))
		case 1: // only the bytes of a jump, within an f32.const
			jump = append([]byte{0x43}, jump...)
		}
		b = slices.Concat(b, local(opGlobalGet, 0), number(3), []byte{0x71, opIf, typeEmpty}, jump, pad, []byte{opBr, byte(parts - i), opEnd})
	}
	return append(b, opBr, 0, opEnd)
}

// TestDirectJumps: a function takes the same path at the same cost with direct jumps as without. A nop, which is free,
// keeps the rewriter from recognizing a jump.
func TestDirectJumps(t *testing.T) {
	r := engine(t, compiler())
	run := func(body []byte) (used int64) {
		metered, err := Rewrite(parts{
			global: []byte{1, typeI32, 1, opI32Const, 0, opEnd}, body: body, export: vectorOf(append(sized([]byte("run")), 0, 0)),
		}.module())
		require.NoError(t, err)
		i, err := r.InstantiateWithConfig(ctx, metered, wazeroConfig())
		require.NoError(t, err)
		setFuel(i, ample)
		_, err = i.ExportedFunction("run").Call(ctx)
		require.NoError(t, err)
		return ample - remaining(i)
	}
	for seed := range uint64(100) {
		var head []byte
		if seed%4 == 0 { // this loop is no dispatcher, because it does more than dispatch
			head = []byte{opI32Const, 0, opDrop}
		}
		want := run(dispatching(seed, head, []byte{opNop}))
		require.Equal(t, want, run(dispatching(seed, head, nil)), "seed %d", seed)
	}
}
