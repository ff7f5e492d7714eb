package table_test

import (
	"net"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/table"
)

func TestDefineErrors(t *testing.T) {
	type record struct {
		ID     int        `json:"id"`
		Tags   []string   `json:"tags"`
		Grid   [][]string `json:"grid"`
		Hosts  []net.IP   `json:"hosts"`
		Hidden string     `json:"-"`
	}
	define := func(name string, indexes ...table.Index) error {
		_, err := table.Define[record](name, []string{"id"}, indexes...)
		return err
	}
	on := func(fields ...string) table.Index { return table.Index{Name: "x", Fields: fields} }
	_, pointer := table.Define[*record]("t", []string{"id"})
	_, inKey := table.Define[record]("t", []string{"tags"})
	for want, err := range map[string]error{
		"after its colon":         define("t:"),
		"is not a struct":         pointer,
		`ends with "-indexes"`:    define("t-indexes"),
		`the JSON name "ID"`:      define("t", on("ID")),
		`the JSON name "Hidden"`:  define("t", on("Hidden")),
		"has the type []string":   define("t", on("grid")),
		"at most one field":       define("t", on("tags", "tags")),
		"decoded by a method":     define("t", on("hosts")),
		"only of an index":        inKey,
		"no fields":               define("t", on()),
		`"x" is empty or used tw`: define("t", on("id"), on("id")),
		"the limit is 16":         define("t", slices.Repeat([]table.Index{on("id")}, 17)...),
	} {
		require.ErrorIs(t, err, table.ErrInvalid, want)
		require.ErrorContains(t, err, want)
	}
}

// TestDefineFollowsTheOptionEmbed: encoding/json writes the fields of such a struct without the struct's name.
func TestDefineFollowsTheOptionEmbed(t *testing.T) {
	type address struct {
		City string `json:"city"`
	}
	type record struct {
		Address address `json:",embed"`
	}
	_, err := table.Define[record]("t", []string{"Address.city"})
	require.ErrorContains(t, err, `the JSON name "Address.city"`)
	_, err = table.Define[record]("t", []string{"city"})
	require.NoError(t, err)
}
