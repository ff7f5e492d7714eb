package rawjson

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/text/exactjson"
)

type step struct {
	Done bool `json:"done"`
}

type task struct {
	Done  bool    `json:"done"`
	First *step   `json:"first,omitempty"`
	Steps []step  `json:"steps,omitempty"`
	Share float32 `json:"share,omitempty"`
	Extra any     `json:"extra,omitempty"`
}

// TestKeepUnknown writes records back as they were read. Without the members that the stored record lacks, an index on a
// nullable field misses the record, and programs in other languages do not see the value that was written.
func TestKeepUnknown(t *testing.T) {
	for stored, want := range map[string]string{
		`{}`:                                 `{"done":false}`,
		`{"done":null,"x":1}`:                `{"done":false,"x":1}`,
		`{"done":true,"first":{"x":1}}`:      `{"done":true,"first":{"done":false,"x":1}}`,
		`{"done":true,"steps":[{"x":1},{}]}`: `{"done":true,"steps":[{"done":false,"x":1},{"done":false}]}`,
		`{"share":0.123456789}`:              `{"done":false,"share":0.123456789}`,
		`{"extra":9007199254740993,"x":1}`:   `{"done":false,"extra":9007199254740993,"x":1}`,
	} {
		var record task
		require.NoError(t, exactjson.Unmarshal([]byte(stored), &record))
		updated, err := json.Marshal(record)
		require.NoError(t, err)
		assert.Equal(t, want, string(KeepUnknown[task]([]byte(stored), &record, updated)), stored)
	}
}
