package rawjson

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var checkedTexts = []string{
	``, ` `, `null`, `nul`, `nullx`, `true `, "\tfalse\r\n", `0`, `-0`, `01`, `-`, `1.`, `.5`, `1.5e+10`, `1E-2`, `1e`, `1e+-2`,
	`""`, `"`, `"a\"b\\"`, `"\u00e9\uD83D"`, `"\u00g9"`, `"\u00`, `"\x"`, `"\`, "\"\x1f\"", "\"\xff\x7f\"", "1\x00", "\x00",
	`[]`, `[ ]`, `[,]`, `[1,]`, `[1 2]`, `[1}`, `{}`, `{ }`, `{"a"}`, `{"a":}`, `{"a":1,}`, `{a:1}`, `{"a":1]`, `{} {}`,
	`{"id":7,"tags":["a b",null,{"x":-1.25e3}],"ok":true}`, `{ "id" : 7 , "tags" : [ 1 , 2 ] }`,
	strings.Repeat("[", maxDepth) + strings.Repeat("]", maxDepth),
	strings.Repeat("[", maxDepth+1) + strings.Repeat("]", maxDepth+1),
}

func requireAgreement(t *testing.T, text []byte) {
	var compacted bytes.Buffer
	wantValid := json.Compact(&compacted, text) == nil
	valid, compact := Check(text)
	require.Equal(t, wantValid, valid, "%.200q", text)
	require.Equal(t, wantValid && bytes.Equal(compacted.Bytes(), text), compact, "%.200q", text)
}

func FuzzCheckAgreesWithEncodingJSON(f *testing.F) {
	for _, text := range checkedTexts {
		f.Add([]byte(text))
	}
	f.Fuzz(requireAgreement)
}

func TestCheckAgreesOnDamagedTexts(t *testing.T) {
	const alphabet = "{}[],:\"\\ \n0123456789.eE+-utfnrlas/\x00\xff"
	random := rand.New(rand.NewPCG(1, 2))
	for _, text := range checkedTexts {
		for i := 0; i < 300 && 0 < len(text) && len(text) < 100; i++ {
			damaged := []byte(text)
			damaged[random.IntN(len(damaged))] = alphabet[random.IntN(len(alphabet))]
			requireAgreement(t, damaged)
			requireAgreement(t, damaged[:random.IntN(len(damaged))])
		}
	}
}
