package appfmt

import (
	"testing"

	"github.com/locuskv/locus/tuple"
)

func TestAreas(t *testing.T) {
	for _, c := range []struct {
		prefix      string
		elements    []any
		unprotected bool
	}{
		{Reserved, []any{nil}, false},
		{Definitions, []any{nil, 0}, false},
		{Queues, []any{nil, 2}, true},
		{Counters, []any{nil, 3}, true},
		{Deploys, []any{nil, 4}, false},
	} {
		if want := tuple.MustPack(c.elements...); c.prefix != string(want) {
			t.Errorf("the prefix of %v is %q, want %q", c.elements, c.prefix, want)
		}
		if got := Unprotected(tuple.MustPack(append(c.elements, "name")...)); got != c.unprotected {
			t.Errorf("Unprotected in %v = %t", c.elements, got)
		}
	}
}
