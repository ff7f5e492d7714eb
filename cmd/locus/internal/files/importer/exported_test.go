package importer

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/files/input"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// readExported returns the records of an exported text.
func readExported(t testing.TB, text string) (records []Record, err error) {
	t.Helper()
	file, err := input.Open("-", input.Options{Stdin: strings.NewReader(text)})
	require.NoError(t, err)
	defer file.Close()
	in, err := ExportedPlan(Options{}).Open(file)
	if err != nil {
		return nil, err // the text is not UTF-8
	}
	defer in.Close()
	for {
		r, err := in.Next()
		if errors.Is(err, io.EOF) {
			return records, nil
		}
		if err != nil {
			return records, err
		}
		r.Value = bytes.Clone(r.Value)
		records = append(records, r)
	}
}

// FuzzExported: any key and value, exported and imported, come back equal, and so does the time of expiry.
func FuzzExported(f *testing.F) {
	f.Add([]byte("a/1"), []byte(`{"a":"\"b\"\n"}`), uint64(0))
	f.Add([]byte(`tab\x09same`), []byte("\x00\x01\x02"), uint64(1767225600000))
	f.Add([]byte("\xff"), []byte("\xff"), uint64(1))
	f.Add([]byte("\u2028 \ufeff \ufffd \x7f"), []byte("\u2028 \ufeff \ufffd \x7f \x1a"), uint64(1<<48-1))
	f.Add([]byte("61"), []byte(""), uint64(0))
	f.Add([]byte("a//b/"), []byte(`\ud800 \\`), uint64(0))
	f.Fuzz(func(t *testing.T, key, value []byte, expires uint64) {
		if len(key) == 0 || len(key) > keys.MaxKeyLen || len(value) > keys.MaxValueLen {
			t.Skip("no record of Locus")
		}
		at := hlc.Make(int64(expires%(1<<48)), 0)
		var both string
		for _, form := range []func(dst, key, value []byte, written, expires hlc.Timestamp) []byte{recordtext.Append, recordtext.AppendExact} {
			line := form(nil, key, value, hlc.Make(1767225600000, 7), at)
			require.True(t, json.Valid(line))
			require.Less(t, len(line), maxLine)
			require.True(t, IsExported(line[:min(len(line), 64<<10)]))
			both += string(line)
		}
		got, err := readExported(t, both)
		require.NoError(t, err)
		require.Len(t, got, 2)
		for _, r := range got {
			require.Equal(t, key, r.Key)
			require.True(t, bytes.Equal(value, r.Value))
			if at == 0 || at.Time().Year() < 10_000 {
				require.Equal(t, at == 0, r.Expires.IsZero())
				require.True(t, at == 0 || at.Time().Equal(r.Expires))
			}
		}
	})
}

// FuzzExportedText: whatever a file has, the reader ends with records or an error.
func FuzzExportedText(f *testing.F) {
	f.Add(`{"key":"a","value":"1","timestamp":"1.00000"}`)
	f.Add(`[{"key":"a","key_base64":"YQ==","value_base64":"\u0059Q==","timestamp":"1.00000","expires":null}]`)
	f.Add(`{"incomplete":7}`)
	f.Fuzz(func(t *testing.T, text string) {
		IsExported([]byte(text))
		records, _ := readExported(t, text)
		for _, r := range records {
			require.NotEmpty(t, r.Key)
		}
	})
}

// FuzzString: a JSON string has the text that encoding/json finds in it.
func FuzzString(f *testing.F) {
	f.Add(`"a\"\\\/\b\f\n\r\té\ud83d\ude00"`)
	f.Add(`"\ud800"`)
	f.Add(`"\udc00\ud800 \ud800\u0041"`)
	f.Fuzz(func(t *testing.T, quoted string) {
		var want string
		if json.Unmarshal([]byte(quoted), &want) != nil || quoted[0] != '"' || strings.ToValidUTF8(quoted, "") != quoted {
			t.Skip("no JSON string without white space")
		}
		got, err := appendString(nil, json.RawMessage(strings.TrimSpace(quoted)))
		if err != nil {
			require.ErrorIs(t, err, errHalfCharacter)
			require.Contains(t, want, "\ufffd")
			return
		}
		require.Equal(t, want, string(got))
	})
}

// TestExportedByOtherPrograms: jq, Python and others write the same records in other forms.
func TestExportedByOtherPrograms(t *testing.T) {
	want := []Record{
		{Number: 1, Key: []byte("a"), Value: []byte("é/1")},
		{Number: 2, Key: []byte("b\t"), Value: []byte("\xff\xff\xff"), Expires: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)},
	}
	a := `{"timestamp": "1.00000", "value": "\u00e9\/1", "key": "a", "expires": null}`
	b := `{"expires": "2026-01-01T00:00:00Z", "key": "b\\x09", "key_base64": "Ygk=", "value_base64": "\/\/\/\/", "timestamp": "1.00000"}`
	for _, text := range []string{
		a + "\n" + b, a + "\r\n" + b + "\r\n", "[" + a + "," + b + "]", "\ufeff" + a + "\n\n" + b + "\n", "[\n " + strings.ReplaceAll(a, ", ", ",\n  ") + ",\n" + b + "\n]\n",
		a + "\n" + strings.Replace(b, `b\\x09`, "6209", 1), // of scan --hex
	} {
		require.True(t, IsExported([]byte(text)), text)
		got, err := readExported(t, text)
		require.NoError(t, err, text)
		for i := range got {
			got[i].Line = 0
		}
		require.Equal(t, want, got)
	}
}

// TestExportedAndChanged: the error names the line that was cut off, or that another program has changed so that the
// record would not be the one that was exported.
func TestExportedAndChanged(t *testing.T) {
	good := `{"key":"a","value":"1","timestamp":"1.00000"}` + "\n"
	for line, want := range map[string]string{
		`{"key":"a","value":"1","timest`:                                                   "the file ends within the object that begins in line 2",
		`{"key":"a","value":"1"}`:                                                          `line 2: no field "timestamp"`,
		`{"key":"a","value":"1","timestamp":"2026-01-01"}`:                                 `line 2: no field "timestamp"`,
		`{"key":"a","timestamp":"1.00000"}`:                                                `line 2: no field "value"`,
		`{"value":"a","timestamp":"1.00000"}`:                                              `line 2: no field "key"`,
		`{"key":"","value":"a","timestamp":"1.00000"}`:                                     "line 2: the key is empty",
		`{"key":"` + strings.Repeat("k", 4097) + `","value":"","timestamp":"1.00000"}`:     "line 2: the key has 4097 bytes",
		`{"key":"a","value":"` + strings.Repeat("v", 524_289) + `","timestamp":"1.00000"}`: "line 2: the value has 524289 bytes",
		`{"key":"a","value":{"b":1},"timestamp":"1.00000"}`:                                `line 2: field "value": not a string`,
		`{"key":"a","value":"a","value_base64":"YQ==","timestamp":"1.00000"}`:              `line 2: both "value" and "value_base64"`,
		`{"key":"a","value_base64":"YQ=","timestamp":"1.00000"}`:                           `line 2: field "value_base64": not base64`,
		`{"key":"b","key_base64":"YQ==","value":"a","timestamp":"1.00000"}`:                `line 2: "key" and "key_base64" are different keys`,
		`{"key":"b\\x09","value":"a","timestamp":"1.00000"}`:                               `line 2: field "key" has escapes, and there is no field "key_base64"`,
		`{"key":"a","value":"a","timestamp":"1.00000","expires":"tomorrow"}`:               `line 2: field "expires" is not a time such as 2026-01-01T00:00:00Z`,
		`{"key":"a","value":"a","timestamp":"1.00000","price":5}`:                          `line 2: field "price", which no exported record has`,
		`{"key":"a","value":"\ud800","timestamp":"1.00000"}`:                               `line 2: field "value": an escape`,
		`{"key":"a","value":"a","timestamp":"1.00000","key":"b"}`:                          `line 2: field "key" occurs twice`,
		`{"incomplete":"it was interrupted"}`:                                              "line 2: the export ended here and is incomplete: it was interrupted",
		`a,b`:                                                                              "line 2: a is not an object",
	} {
		got, err := readExported(t, good+line)
		require.ErrorContains(t, err, want)
		require.Len(t, got, 1)
	}
}

func TestFormsOfExpiries(t *testing.T) {
	for _, text := range []string{
		"2030-01-01T00:00:00.000Z", "2030-01-01 00:00:00Z", "2030-01-01T01:00:00+0100", "2030-01-01 01:00:00+01", "2030-01-01T00:00:00",
		"2030-01-01 00:00", "2030-01-01",
	} {
		at, err := decodeExpiry([]byte(`"` + text + `"`))
		require.NoError(t, err)
		require.Equal(t, "2030-01-01T00:00:00Z", at.UTC().Format(time.RFC3339Nano), text)
	}
}

func TestIsExported(t *testing.T) {
	for text, want := range map[string]bool{
		"":    true,
		"\n ": true,
		`{"key":"a","value":"1","timestamp":"1.00000"}`:                      true,
		`{"incomplete":"no"}`:                                                true,
		`{"key":"a","value":"` + strings.Repeat("x", 1000):                   true, // the beginning of a long record
		`{"key":"a","value":"1"}`:                                            false,
		`{"key":"a","value":"1","timestamp":"2026-01-01T00:00:00Z"}`:         false, // a message of another system
		`{"key":"a","value":"1","timestamp":1767225600000}`:                  false,
		`{"key":"a","value":"1","timestamp":"1.00000","topic":"orders"}`:     false,
		`{"key":5,"value":"1","timestamp":"1.00000"}`:                        false,
		`{"key":"a","value":{"b":1},"timestamp":"1.00000"}`:                  true, // edited: the reader says what is wrong
		`{"key":"a","value":"1","timestamp":"1.00000","expires":1893456000}`: true,
		`{"key":"a","value":{"b":"` + strings.Repeat("x", 1000):              false,
		`{"id":7}`:                   false,
		`[1]`:                        false,
		`key,value,timestamp` + "\n": false,
	} {
		require.Equal(t, want, IsExported([]byte(text)), text)
	}
}

// TestLacksTimestamps: a program that selects fields of an export often leaves out the timestamps.
func TestLacksTimestamps(t *testing.T) {
	for text, want := range map[string]bool{
		`{"key":"a","value":"1"}`:                                          true,
		`[{"key":"a","value":"1","expires":null}]`:                         true,
		`{"key":"\\xff","key_base64":"/w==","value_base64":"/w=="}` + "\n": true,
		`{"key":"a","value":"1","timestamp":"1.00000"}`:                    false,
		`{"key":"a","value":1}`:                                            false, // of another program
		`{"key":"a","value":"1","id":7}`:                                   false,
		`{"key":"a"}`:                                                      false,
		`{"key":"a","value":"` + strings.Repeat("x", 1000):                 false,
		"": false,
	} {
		require.Equal(t, want, LacksTimestamps([]byte(text)), text)
	}
	got, err := readExported(t, `{"key":"a","value":"1","timestamp":"0.00000"}`)
	require.NoError(t, err, "the cure that the command names")
	require.Equal(t, "1", string(got[0].Value))
}
