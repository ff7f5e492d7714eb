package tables

import (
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
