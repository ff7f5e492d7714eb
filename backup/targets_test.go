package backup

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestThinOut: the first keys of a restored keyspace's ranges fit into one record.
func TestThinOut(t *testing.T) {
	var starts [][]byte
	for i := range 10_000 {
		starts = append(starts, fmt.Appendf(nil, "%05d", i))
	}
	require.Len(t, thinOut(starts[:4095]), 4095)
	few := thinOut(starts)
	require.Len(t, few, 2500)
	require.Equal(t, "00003", string(few[0]))
	require.Equal(t, "09999", string(few[2499]))
	for i := range starts {
		starts[i] = append(starts[i], make([]byte, 4000)...)
	}
	require.Less(t, len(thinOut(starts)), 65)
}

func TestO20UnitsKeepHalvesTogether(t *testing.T) {
	var all []*target
	for _, name := range []string{"a", "a-b", "a-indexes", "c", "c-indexes"} {
		all = append(all, &target{name: name, keyspace: keyspace{Protected: name == "a" || name == "a-indexes"}})
	}
	require.Equal(t, [][]*target{{all[0], all[2]}, {all[1]}, {all[3]}, {all[4]}}, units(all))
}
