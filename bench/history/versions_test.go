package history

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckVersions(t *testing.T) {
	first := Operation{Input: Input{Kind: Put, Key: "k", New: Of("a")}, Output: Output{Timestamp: 5}}
	for name, c := range map[string]struct {
		in    Input
		out   Output
		legal bool
	}{
		"read":             {Input{Key: "k"}, Output{Value: Of("a"), Timestamp: 5}, true},
		"other key":        {Input{Kind: Put, Key: "j", New: Of("b")}, Output{Timestamp: 5}, true},
		"later put":        {Input{Kind: Put, Key: "k", New: Of("b")}, Output{Timestamp: 6}, true},
		"put":              {Input{Kind: Put, Key: "k", New: Of("b")}, Output{Timestamp: 5}, false},
		"delete":           {Input{Kind: Delete, Key: "k"}, Output{Timestamp: 5}, false},
		"failed condition": {Input{Kind: CompareAndSwap, Key: "k"}, Output{Failed: true, Value: Of("b"), Timestamp: 5}, false},
	} {
		err := CheckVersions([]Operation{first, {Input: c.in, Output: c.out}})
		require.Equal(t, c.legal, err == nil, "%s: %v", name, err)
	}
}
