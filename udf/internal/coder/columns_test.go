package coder

import (
	"encoding/json"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestColumnsHaveTheTypesOfTheirJSON(t *testing.T) {
	type level uint8
	type row struct {
		ID       []byte          `json:"id"`
		Name     string          `json:"name,omitempty"`
		Level    level           `json:"level"`
		Big      int64           `json:"big,string"`
		Share    float32         `json:"share,omitzero"`
		Done     *bool           `json:"done"`
		At       time.Time       `json:"at"`
		Until    *time.Time      `json:"until"`
		Times    []time.Time     `json:"times"`
		Tags     []string        `json:"tags"`
		Gaps     []*time.Time    `json:"gaps"`
		Grid     [][]int         `json:"grid"`
		Photo    []byte          `json:"photo"`
		Digest   [4]byte         `json:"digest"`
		Address  netip.Addr      `json:"address"`
		Raw      json.RawMessage `json:"raw"`
		Number   json.Number     `json:"number"`
		Nested   struct{ A int } `json:"nested"`
		Empty    struct{}        `json:"empty"`
		Map      map[string]int  `json:"map"`
		Any      any             `json:"any"`
		Skipped  int             `json:"-"`
		Untagged float64
		_        int
	}
	want := `id:bytes name:string? level:integer big:string share:float32? done:bool? at:time until:time? times:time[]?
		tags:string[] gaps:json? grid:json? photo:bytes? digest:integer[] address:string raw:json? number:json
		nested:json empty:json map:json? any:json? Untagged:float64`
	assert.Equal(t, strings.Fields(want), Columns(reflect.TypeFor[*row](), []string{"id", "tags"}))

	assert.Nil(t, Columns(reflect.TypeFor[map[string]any](), nil))
	assert.Nil(t, Columns(reflect.TypeFor[struct{ time.Time }](), nil))
}

func TestColumnsOfEmbeddedStructs(t *testing.T) {
	type Base struct {
		ID, Outer, Tie int
		Other          int `json:"Tagged"`
	}
	type Extra struct {
		*Extra
		Note, Tie, Tagged string
	}
	type row struct {
		Base
		More  *Extra `json:",embed"`
		Outer bool
	}
	columns := Columns(reflect.TypeFor[row](), nil)
	assert.Equal(t, []string{"ID:integer", "Tagged:integer", "Note:string?", "Outer:bool"}, columns)

	text, err := json.Marshal(row{More: new(Extra)})
	require.NoError(t, err)
	var members map[string]any
	require.NoError(t, json.Unmarshal(text, &members))
	assert.Equal(t, []string{"ID", "Note", "Outer", "Tagged"}, slices.Sorted(maps.Keys(members)))
}
