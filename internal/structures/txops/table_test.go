package txops

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/locuskv/locus/internal/structures/tables"
)

func TestOnlyPlaceholdersAreDropped(t *testing.T) {
	for text, want := range map[string]tables.Query{
		`{"after":null,"before":5,"from":null,"through":null}`: {Before: json.RawMessage("5")},
		`{"before":null}`: {Before: json.RawMessage("null")},
	} {
		var op Op
		assert.NoError(t, Parse([]byte(text), &op))
		op.DropPlaceholders()
		want.Equal = []any{}
		assert.Equal(t, want, op.query(), text)
	}
}
