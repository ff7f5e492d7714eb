package rawjson

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzAgreesWithEncodingJSON(f *testing.F) {
	for _, text := range []string{
		`{}`, ` [ ] `, `{"":0}`, `[1,"],",[2,{"a":[]}],null]`, "{ \"a\\\"\" :\t{ \"b\" : \"}\\\\\" } ,\n\"\xffé\\u0041\": -1e3 , \"c\":1,\"c\":2}",
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var elements []json.RawMessage
		if json.Unmarshal(text, &elements) == nil && elements != nil {
			require.Equal(t, elements, Elements(text))
		}
		var want map[string]json.RawMessage
		if json.Unmarshal(text, &want) == nil && want != nil {
			got := map[string]json.RawMessage{}
			for name, value := range Members(text) {
				got[string(name)] = value
				require.Equal(t, name, Unquote(AppendQuoted(nil, string(name))))
			}
			require.Equal(t, want, got)
		}
	})
}
