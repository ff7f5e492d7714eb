package tables

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRespell(t *testing.T) {
	names := Spec{Required: []string{"id", "home.city", "größe", `a"b`, "two", "Two"}}.Names()
	for record, want := range map[string]string{ // want is empty if the record stays as it is
		`{"ID":1,"Other":{"ID":2}}`:            `{"id":1,"Other":{"ID":2}}`,
		`{"x":"\"","Home":{"CITY":null}}`:      `{"x":"\"","home":{"city":null}}`,
		`{"Home":null, "Id" : 1}`:              `{"home":null,"id":1}`,
		`{"home":{"City":[1, 2]},"x":1,"x":2}`: `{"home":{"city":[1, 2]},"x":1,"x":2}`,
		`{"TWO":1,"İd":2}`:                     "",
		`{"Gr\u00f6\u00dfe":1,"A\"B":2}`:       `{"größe":1,"a\"b":2}`,
		`{"id":1,"home":{"city":"Ulm"}}`:       "",
		`{"id":1,"ID":2,"Home":7,"HOME":{}}`:   "",
	} {
		replaced := map[string]string{}
		got := Respell([]byte(record), names, replaced)
		assert.Equal(t, cmp.Or(want, record), string(got))
		assert.Equal(t, want == "", len(replaced) == 0, record)
	}
}
