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
