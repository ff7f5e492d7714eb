package tables

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func schemaOf(t testing.TB, columns string) (s Schema) {
	text, _ := json.Marshal(strings.Fields(columns))
	require.NoError(t, json.Unmarshal(text, &s))
	return s
}

func TestSchemaCheck(t *testing.T) {
	s := schemaOf(t, "id:integer n:float64? ok:bool? at:time? u:uuid? b:bytes? tags:string[]? any:json?")
	for _, c := range []struct{ record, old, fault string }{
		{`{"id":1}`, "", ""},
		{`{"any":[{}],"tags":[],"n":1e3,"ok":false,"at":"2030-01-01T00:00:00.5+01:00","b":"YQ==","id":-1}`, "", ""},
		{`{"id":18446744073709551615,"n":null,"tags":null}`, "", ""},
		{`{}`, "", `"id" is missing`},
		{`{"id":null}`, "", `"id" must be an integer`},
		{`{"id":1.5}`, "", `"id" must be an integer`},
		{`{"id":18446744073709551616}`, "", `"id" must be an integer`},
		{`{"id":"1"}`, "", `"id" must be an integer`},
		{`{"id":1,"id":"1"}`, "", `"id" must be an integer`},
		{`{"id":1,"n":1e999}`, "", `"n" must be a number`},
		{`{"id":1,"ok":0}`, "", `"ok" must be true or false`},
		{`{"id":1,"at":"today"}`, "", `"at" must be a time`},
		{`{"id":1,"u":"1"}`, "", `"u" must be a UUID`},
		{`{"id":1,"b":[1]}`, "", `"b" must be a string`},
		{`{"id":1,"tags":"a"}`, "", `"tags" must be an array`},
		{`{"id":1,"tags":["a",null]}`, "", `each element of the field "tags" must be a string`},
		{`{"id":1,"tgas":[]}`, "", `"tgas" is not declared`},

		// A write may keep a fault of the stored record, but may not add or change one.
		{`{"gone":1,"ok":7,"n":2}`, `{"gone":1,"ok":7}`, ""},
		{`{"gone":2}`, `{"gone":1}`, `"gone" is not declared`},
		{`{"ok":8}`, `{"ok":7}`, `"ok" must be`},
		{`{"ok":7}`, `{"id":1,"ok":7}`, `"id" is missing`},
	} {
		var old []byte
		if c.old != "" {
			old = []byte(c.old)
		}
		err := s.Check([]byte(c.record), old)
		if c.fault == "" {
			assert.NoError(t, err, c.record)
		} else {
			assert.ErrorContains(t, err, c.fault, c.record)
		}
	}
}

func TestSchemaUnion(t *testing.T) {
	union := schemaOf(t, "a:integer b:string c:bool d:time e:string[]").Union(schemaOf(t, "f:uuid e:string c:bool? b:integer a:integer"))
	require.Equal(t, "[a:integer b:json c:bool? d:time? e:json f:uuid?]", fmt.Sprint(union))
	require.Nil(t, union.Union(nil), "a table without a schema has any records")
}

func TestASchemaTypesTheKeyAndTheIndexes(t *testing.T) {
	parse := func(key, index string) (Spec, error) {
		return ParseSpec(fmt.Appendf(nil, `{"fields":["id:integer","n:integer","s:string?","tags:string[]","meta:json"],
			"key":[%s],"indexes":[{"name":"x",%s}]}`, key, index))
	}
	for index, want := range map[string]string{
		`"fields":["n","s","id"]`:             "[n:integer? s:string? id:integer]",
		`"fields":["id","n"],"sparse":true`:   "[id:integer n:integer?]",
		`"fields":["tags","meta.a:integer?"]`: "[tags[]:string meta.a:integer?]",
	} {
		s, err := parse(`"id"`, index)
		require.NoError(t, err)
		assert.Equal(t, want, fmt.Sprint(s.Indexes[0].Fields))
	}

	for _, c := range [][3]string{
		{`"s"`, `"n"`, "cannot be optional"},
		{`"di"`, `"n"`, `"di", which is not among the fields`},
		{`"id"`, `"m"`, `"m", which is not among the fields`},
		{`"id"`, `"meta"`, "needs a type"},
		{`"id"`, `"n:string"`, "both as n:integer and as n:string"},
	} {
		_, err := parse(c[0], `"fields":[`+c[1]+`]`)
		assert.ErrorContains(t, err, c[2])
	}
}

func BenchmarkSchemaCheck(b *testing.B) {
	s := schemaOf(b, "id:integer author:string title:string likes:integer draft:bool slug:string?")
	record := []byte(`{"id":123456,"author":"ann","title":"A title of ordinary length","likes":17,"draft":false}`)
	b.ReportAllocs()
	b.SetBytes(int64(len(record)))
	for b.Loop() {
		if err := s.Check(record, nil); err != nil {
			b.Fatal(err)
		}
	}
}
