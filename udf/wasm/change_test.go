package wasm

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/udf"
	sdk "github.com/locuskv/locus/udf/guest"
	"github.com/locuskv/locus/udf/guest/bare"
	"github.com/locuskv/locus/udf/internal/memstore"
)

// changeTexts returns arguments of a trigger's function: as a node writes them, and as a user may for a test.
func changeTexts() []string {
	var every []byte
	for b := range 256 {
		every = append(every, byte(b))
	}
	texts := []string{
		` { "timestamp" : 5 ,` + "\n\t" + `"deleted": false, "key": "YQ==" } `,
		`{"later":"a, b: {c}","key":"YQ==","more":-1.5,"last":null}`,
	}
	for _, c := range []udf.Change{
		{Key: []byte("a"), Value: []byte("bc"), Previous: []byte("def"), Timestamp: 1 << 60, Expires: math.MaxUint64},
		{Key: every, Value: []byte{}, Previous: []byte{}},
		{Key: []byte{}, Deleted: true, Previous: every[1:]},
		{Key: []byte("a"), Retried: true},
		{Key: []byte("a"), Retried: true, Truncated: true},
		{Key: bytes.Repeat(every, 16), Value: bytes.Repeat(every, 2048), Previous: bytes.Repeat(every, 2048)},
	} {
		texts = append(texts, string(c.AppendJSON(nil)))
	}
	return texts
}

// noChanges returns arguments that every decoder refuses.
func noChanges() []string {
	texts := []string{
		`null`, `5`, `{}`, `{"key":null}`, `{"key":55}`, `{"key":"YQ"}`, `{"key":"Y==="}`, `{"key":"Y!=="}`, `{"key","YQ=="}`,
		`{"key":"YQ==",}`, `{"key":"YQ=="}}`, `{"key":"YQ==",a:1}`, `{"key":"YQ==","deleted":1}`, `{"key":"YQ==","timestamp":-1}`,
		`{"key":"YQ==","timestamp":18446744073709551616}`, `{"key":"YQ==","expires":"1"}`,
	}
	const whole = `{"key":"YQ==","value":null,"timestamp":12}`
	for i := range len(whole) {
		texts = append(texts, whole[:i])
	}
	return texts
}

// TestChangeInCAndRust: the guests store what they have decoded, and that is what encoding/json finds.
func TestChangeInCAndRust(t *testing.T) {
	for _, language := range []string{"c", "rust"} {
		t.Run(language, func(t *testing.T) {
			f := example(t, "change", moduleFile(t, "testdata/change_"+language+".wasm"))
			for _, text := range changeTexts() {
				var c udf.Change
				require.NoError(t, json.Unmarshal([]byte(text), &c))
				s := memstore.New(nil)
				_, err := f.CallWrite(ctx, s, udf.Info{}, udf.CodecJSON, []byte(text))
				require.NoError(t, err, "%.100s", text)
				require.Equal(t, storedParts(t, c), s.Data)
			}
			for _, text := range noChanges() {
				_, err := f.CallWrite(ctx, memstore.New(nil), udf.Info{}, udf.CodecJSON, []byte(text))
				isBadArgument(t, err, text)
			}
		})
	}
}

// storedParts returns the records that the guests write for a change.
func storedParts(t *testing.T, c udf.Change) map[string]string {
	bit := map[bool]udf.Timestamp{true: 1}
	numbers, err := binary.Append(nil, binary.LittleEndian, []udf.Timestamp{c.Timestamp, c.Expires, bit[c.Deleted], bit[c.Retried], bit[c.Truncated]})
	require.NoError(t, err)
	parts := make(map[string]string)
	for name, part := range map[string][]byte{"numbers": numbers, "key": c.Key, "value": c.Value, "previous": c.Previous} {
		if part != nil {
			parts[name] = string(part)
		}
	}
	return parts
}

// TestChangeInGo: the conversions compile only while the three types have the same fields.
func TestChangeInGo(t *testing.T) {
	for _, text := range changeTexts() {
		var want udf.Change
		require.NoError(t, json.Unmarshal([]byte(text), &want))
		var typed sdk.Change
		require.NoError(t, json.Unmarshal([]byte(text), &typed))
		require.Equal(t, want, udf.Change(typed))
		decoded, err := bare.DecodeChange([]byte(text))
		require.NoError(t, err, "%.100s", text)
		require.Equal(t, want, udf.Change(decoded))
	}
	for _, text := range noChanges() {
		_, err := bare.DecodeChange([]byte(text))
		require.Equal(t, bare.Error(bare.CodeBadArgument, "the argument is not a change"), err, text)
	}
}

// FuzzDecodeChange: no argument makes the decoder panic, and what it accepts survives being written and read again.
func FuzzDecodeChange(f *testing.F) {
	for _, text := range append(changeTexts(), noChanges()...) {
		f.Add([]byte(text[:min(len(text), 1000)]))
	}
	f.Fuzz(func(t *testing.T, arg []byte) {
		if c, err := bare.DecodeChange(arg); err == nil {
			again, err := bare.DecodeChange((*udf.Change)(&c).AppendJSON(nil))
			require.NoError(t, err)
			require.Equal(t, c, again)
		}
	})
}
