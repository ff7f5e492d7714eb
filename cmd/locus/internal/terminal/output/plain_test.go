package output

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPlainJSON: a result looks as the function returned it, and stays the same JSON.
func TestPlainJSON(t *testing.T) {
	for in, want := range map[string]string{
		`"\u003ca\u0026b\u003e"`: `"<a&b>"`, `"\\u003c"`: `"\\u003c"`, `"\\\u003c"`: `"\\<"`, `"\n\u0000\""`: `"\n\u0000\""`, `5`: `5`, ``: ``,
	} {
		require.Equal(t, want, string(PlainJSON([]byte(in))))
	}
}
