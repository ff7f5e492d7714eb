package output

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFormulas(t *testing.T) {
	for _, cell := range []string{"=1+1", "+A1", "-1+2", "@SUM(A1)", "\t=1", "\r=1", "-1\n+2"} {
		require.True(t, isFormula(cell), cell)
	}
	for _, cell := range []string{"", "-", "-1", "-.5", "+3", "-1.5e-07", "a=b"} {
		require.False(t, isFormula(cell), cell)
	}
	for escape, want := range map[bool]string{false: "=a,b\n-1,@c\n", true: "'=a,b\n-1,'@c\n"} {
		var out, warnings strings.Builder
		w := NewCSV(&out, Formulas{Escape: escape, Warn: &warnings}, "=a", "b")
		require.NoError(t, w.Row("-1", "@c"))
		require.NoError(t, w.Flush())
		require.Equal(t, want, out.String())
		require.Equal(t, !escape, strings.Count(warnings.String(), "warning") == 1)
	}
}
