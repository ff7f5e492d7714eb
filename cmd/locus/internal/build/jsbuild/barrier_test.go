//go:build integration

package jsbuild

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// An app's calls restore only the cards that were marked. Each kind of write is made to a part of the heap of its own,
// so one that marks nothing shows in the next call.
func TestAnAppsCallSeesNothingOfThePrevious(t *testing.T) {
	module, _, err := buildSource(t, `
		const kinds = [Uint8Array, Uint16Array, Uint32Array, Float32Array, Float64Array].map((Kind) => new Kind(4096));
		const [filled, copied, random] = [0, 0, 0].map(() => new Uint8Array(8192)), wide = new BigUint64Array(1024);
		const views = Array.from({ length: 64 }, () => new DataView(new ArrayBuffer(2056)));
		const objects = Array.from({ length: 2000 }, (_, n) => ({ n, text: "object " + n })), seen = new Map();
		globalThis.unused = new Uint8Array(2 << 20);
		export const change = sdk.procedure((tx, n) => {
			if (n < 0) return true;
			const clean = [...kinds, filled, copied, random, wide, ...views].every((a) => new Uint32Array(a.buffer).every((x) => x === 0)) &&
				objects.length === 2000 && objects.every((o, i) => o.n === i && o.text === "object " + i) && seen.size === 0;
			for (const a of kinds) a[2000 + n] = 1;
			for (const v of views) v.setFloat64(1020, 0.1); // one of these crosses the end of a card
			wide[500] = 1n;
			copied.set(filled.fill(7));
			$host.random(random);
			for (const o of objects.splice(n * 100, 700)) seen.set("key " + o.n++, [o.text + n]);
			return clean;
		});`)
	require.NoError(t, err)
	f := compile(t, module, "app:change")
	var out udf.Outcome
	for _, n := range []string{"0", "1", "2", "3", "-1", "-1"} {
		out, err = f.CallProcedure(t.Context(), struct{ txn.Tx }{}, udf.Info{}, udf.CodecJSON, []byte(n))
		require.NoError(t, err)
		require.Equal(t, "true", string(out.Result), "call %s", n)
	}
	require.Less(t, out.Fuel, uint64(50_000), "a copy of the whole heap costs more than 300,000")
}
