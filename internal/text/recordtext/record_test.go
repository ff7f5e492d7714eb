package recordtext

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

func TestAppend(t *testing.T) {
	at := hlc.Make(1767225600000, 1)
	for _, c := range []struct {
		key, value string
		expires    hlc.Timestamp
		want       string
	}{
		{"a", "", 0, `{"key":"a","value":"","timestamp":"1767225600000.00001"}`},
		{`a"\`, "é\n\t\u2028", 0, `{"key":"a\"\\","value":"é\n\t` + "\u2028" + `","timestamp":"1767225600000.00001"}`},
		{"\xff", "\xff", 0, `{"key":"\\xff","key_base64":"/w==","value_base64":"/w==","timestamp":"1767225600000.00001"}`},
		{"a", "1", at, `{"key":"a","value":"1","timestamp":"1767225600000.00001","expires":"2026-01-01T00:00:00Z"}`},
		{"a", "1", hlc.Max, `{"key":"a","value":"1","timestamp":"1767225600000.00001","expires":"9999-12-31T23:59:59.999Z"}`},
	} {
		line := Append(nil, []byte(c.key), []byte(c.value), at, c.expires)
		require.Equal(t, c.want+"\n", string(line))
		require.True(t, json.Valid(line))
	}
}

// TestLinesAreShort: the longest records make lines of less than 1 MiB, which is what "locus import" reads (rule O1).
// Control characters would take six bytes each as text.
func TestLinesAreShort(t *testing.T) {
	for _, unit := range []string{"\x01", "\xff", `"`, `\`, "\n", "é", "ab\n", "a\x00b"} {
		of := func(size int) []byte { return []byte(strings.Repeat(unit, size/len(unit))) }
		line := Append(nil, of(keys.MaxKeyLen), of(keys.MaxValueLen), 1, hlc.Max)
		require.Less(t, len(line), 1<<20, "%q", unit)
		require.Equal(t, 1, bytes.Count(line, []byte{'\n'}))
	}
}

func BenchmarkAppend(b *testing.B) {
	key := []byte("user/00000001")
	value := []byte(strings.Repeat(`{"name":"a"}`, 8))
	written := hlc.FromTime(time.Now())
	b.SetBytes(int64(len(key) + len(value)))
	b.ReportAllocs()
	var line []byte
	for b.Loop() {
		line = Append(line[:0], key, value, written, 0)
	}
}
