package output

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestListsAreNeverNull: programs that read the output count the elements of a list without asking whether there is one.
func TestListsAreNeverNull(t *testing.T) {
	type inner struct {
		Names  []string          `json:"names"`
		Blob   []byte            `json:"blob"`
		Labels map[string]string `json:"labels"`
		hidden []int
	}
	type outer struct {
		inner
		At    time.Time        `json:"at"`
		Raw   json.RawMessage  `json:"raw"`
		One   *inner           `json:"one"`
		Many  []inner          `json:"many"`
		Any   []any            `json:"any"`
		Left  []int            `json:"left,omitempty"`
		ByKey map[string][]int `json:"by_key"`
	}
	v := outer{One: &inner{}, Many: []inner{{hidden: []int{1}}}, Any: []any{nil, 1, []int(nil), inner{}}, ByKey: map[string][]int{"a": nil}}
	const empty = `{"names":[],"blob":null,"labels":null}`
	want := `{"at":"0001-01-01T00:00:00Z","raw":null,"one":` + empty + `,"names":[],"blob":null,"labels":null,"many":[` + empty + `],"any":[null,1,[],` + empty + `],"by_key":{"a":[]}}`
	var b strings.Builder
	require.NoError(t, JSONLine(&b, v))
	require.JSONEq(t, want, b.String())
	require.Nil(t, v.Many[0].Names, "the value itself is not changed")
	b.Reset()
	require.NoError(t, JSON(&b, []string(nil)))
	require.Equal(t, "[]\n", b.String())
	b.Reset()
	require.NoError(t, JSON(&b, nil))
	require.Equal(t, "null\n", b.String())
}
