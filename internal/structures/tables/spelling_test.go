package tables

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRespell(t *testing.T) {
	names := []string{"id", "home.city", "größe", `a"b`}
	for record, want := range map[string]string{ // want is empty if the record stays as it is
		`{"ID":1,"Other":{"ID":2}}`:          `{"id":1,"Other":{"ID":2}}`,
		`{"x":"\"","Home":{"CITY":null}}`:    `{"x":"\"","home":{"city":null}}`,
		`{"Home":null, "Id" : 1}`:            `{"home":null, "id" : 1}`,
		`{"Gr\u00f6\u00dfe":1,"A\"B":2}`:     `{"größe":1,"a\"b":2}`,
		`{"id":1,"home":{"city":"Ulm"}}`:     "",
		`{"id":1,"ID":2,"Home":7,"HOME":{}}`: "",
	} {
		got, changed := Respell([]byte(record), names)
		assert.Equal(t, cmp.Or(want, record), string(got))
		assert.Equal(t, want == "", changed == nil, record)
	}
}
