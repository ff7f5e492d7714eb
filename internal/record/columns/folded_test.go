package columns

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFolded(t *testing.T) {
	e := NewExtractor([]Field{Folded("a", "b")})
	for record, want := range map[string]Value{
		` { "x":[], "A" : { "B" : 1 } }`: {Kind: Int, Word: 1},
		`{"a":{"B":1,"b":2}}`:            {Kind: Int, Word: 2},
		`{"A":{"b":2,"B":1}}`:            {Kind: Int, Word: 2},
		`{"a":{"b":null,"B":1}}`:         {Kind: Null},
		`{"a":{},"A":{"b":1}}`:           {},
		`{"A":["b"]}`:                    {},
		`{"A":"b"}`:                      {},
	} {
		require.Equal(t, want, e.Extract(nil, []byte(record))[0], record)
		for n := range record {
			require.NotPanics(t, func() { e.Extract(nil, []byte(record[:n])[:n:n]) })
		}
	}
}
