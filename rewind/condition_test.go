//go:build integration

package rewind_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/rewind"
)

// TestMistakenCondition: a condition that is true of a record only by mistake must not undo the record's later writes.
func TestMistakenCondition(t *testing.T) {
	inWorld(t, func(w world) {
		ks := w.create("orders", client.KeyspaceOptions{})
		w.put(ks, `a={"until":"02.01.2030"} b={"status":"paid","until":"2025-01-01"}`)
		at := w.now()
		w.put(ks, "a=1 b=2")

		for where, want := range map[string]string{
			"staus == null":        "no record has a field staus",
			`until < "2026-01-01"`: "do not sort as times",
		} {
			_, err := rewind.Apply(w.ctx, w.DB, rewind.Options{Keyspace: "orders", At: at, Where: where})
			require.ErrorContains(w, err, want)
		}
		for where, want := range map[string]int{"status == null": 1, "value.staus == null": 2} {
			report, err := rewind.Plan(w.ctx, w.DB, rewind.Options{Keyspace: "orders", At: at, Where: where})
			require.NoError(w, err)
			require.EqualValues(w, want, report.Reverted.Records, where)
		}
	})
}
