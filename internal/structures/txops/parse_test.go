package txops

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func FuzzBothParsersAgree(f *testing.F) {
	for _, text := range []string{
		`{"op":"table.update","table":":seats","key":[7, "a,]"],"set":{"buyer":null}}`, `{"key":[],"equal":[null],"record":null}`,
		`{"op":"queue.enqueue","keyspace":"","queue":"a\n","payload":"x"}`, `{"limit":10,"index":"i"}`, `{"limit":1.0}`, `{"OP":"a"}`,
		`{"op":"a","op":null}`, `{"key":null}`, `{"key":"a"}`, `{"table":7}`, `{"other":1}`, `{} {}`, `null`, ``,
		`{"op":"table.list","index":"","equal":null,"from":null,"after":"a","reverse":false,"offset":0,"cursor":"","ttl":""}`,
		`{"reverse":true}`, `{"reverse":null}`, `{"reverse":1}`, `{"limit":-0}`, `{"limit":null}`, `{"payload_base64":"YQ=="}`,
		`{"keys":[[1,"a"],null,[]]}`, `{"keys":[]}`, `{"keys":[[1]],"keys":null}`, `{"keys":[1]}`, `{"-":true}`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		type byReflection Op
		var got, want Op
		assert.Equal(t, Parse(text, (*byReflection)(&want)) == nil, Parse(text, &got) == nil)
		assert.Equal(t, want, got)
	})
}
