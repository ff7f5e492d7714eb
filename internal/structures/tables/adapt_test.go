package tables

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAdapt(t *testing.T) {
	s, err := ParseSpec([]byte(`{"key":["zip:string","n:integer"],"indexes":[{"name":"x","fields":["zip","a.ok:bool","at:time?","price:float64"]}]}`))
	require.NoError(t, err)
	for record, want := range map[string]string{
		`{"zip":10115,"n":3.0,"a":{"ok":"True"},"price":"1.5","other":"7"}`: `{"zip":"10115","n":3,"a":{"ok":true},"price":1.5,"other":"7"}`,
		`{"at":"2024-01-01 12:00:00.5+01","n":"-4"}`:                        `{"at":"2024-01-01T12:00:00.5+01:00","n":-4}`,
		`{"at":"2001-01-01T00:01","a":{"ok":0}}`:                            `{"at":"2001-01-01T00:01:00Z","a":{"ok":false}}`,
		`{"zip":[1],"n":3.5,"at":"soon","a":7,"price":""}`:                  "",
		`{"zip":null,"n":"007","at":"2024-01-01T12:00:00+00:00"}`:           "",
	} {
		if want == "" {
			want = record
		}
		require.Equal(t, want, string(s.Adapt([]byte(record))))
	}
}

func TestAdaptSpellings(t *testing.T) {
	const binary = `{"$binary":{"base64":"ABEiM0RVZneImaq7zN3u/w==","subType":"04"}}`
	const uuid = `"00112233-4455-6677-8899-aabbccddeeff"`
	for _, c := range []struct {
		kind, want string // want is empty if the values stay as they are
		values     []string
	}{
		{"time", `"2026-03-04T00:00:00Z"`, []string{`"2026/03/04"`, `"2026/3/4"`, `"2026.03.04"`, `"04-MAR-2026"`, `"Mar 4, 2026"`}},
		{"time", `"2026-03-04T10:30:00Z"`, []string{
			`"2026-03-04T10:30:00+0000"`, `"2026-03-04 10:30:00 UTC"`, `"2026-03-04 10:30:00 +0000 UTC"`, `"2026-03-04t10:30z"`,
			`"2026/03/04 10:30 AM"`, `"Wed, 04 Mar 2026 10:30:00 GMT"`, `"20260304T103000Z"`, `{"$date":"2026-03-04T10:30:00.000Z"}`,
			`1772620200`, `202603041030`, `{"$date":1772620200000}`, `{"$date":{"$numberLong":"1772620200000"}}`,
		}},
		{"time", `"2026-10-04T09:30:00.25-05:30"`, []string{`"2026-10-04 09:30:00.250 -05:30"`, `"4 Oct 2026 9:30:00.25 -0530"`}},
		{"time", "", []string{`"03/04/2026"`, `"2026-03-04 10:30:00 CST"`, `"2026/02/30"`, `"10:30"`, `46085`, `{"$numberLong":"1"}`}},
		{"integer", "9007199254740993", []string{`{"$numberLong":"9007199254740993"}`, `{"$numberDecimal":"9007199254740993.00"}`}},
		{"float64", "", []string{`{"$numberDouble":"NaN"}`, `{"$date":1}`}},
		{"string", `"65e5"`, []string{`{"$oid":"65e5"}`}},
		{"string", "", []string{`{"$oid":"65e5","more":1}`, `{"$oid":null}`, `{"a":1}`, `{}`}},
		{"string", uuid, []string{binary}},
		{"uuid", uuid, []string{binary, `{"$uuid":` + uuid + `}`}},
		{"bytes", `"ABEiM0RVZneImaq7zN3u/w=="`, []string{binary}},
		{"bytes", "", []string{`1234`, `{"$oid":"65e5"}`}},
	} {
		s := Spec{Key: []Field{{Name: "v", Type: c.kind}}}
		for _, v := range c.values {
			require.Equal(t, `{"v":`+cmp.Or(c.want, v)+`}`, string(s.Adapt([]byte(`{"v":`+v+`}`))), "%s as %s", v, c.kind)
		}
	}
}
