package importer

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// keysOf returns the keys of a file, and the notes about them.
func keysOf(t *testing.T, in, template string) (keys, notes []string) {
	t.Helper()
	tmpl, err := ParseTemplate(template)
	require.NoError(t, err)
	r, err := newReader(strings.NewReader(in), Auto)
	require.NoError(t, err)
	k := NewKeyer(tmpl)
	k.Notes(func(line string) { notes = append(notes, line) })
	for {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			return keys, notes
		}
		require.NoError(t, err)
		key, err := k.Key(rec)
		require.NoError(t, err)
		keys = append(keys, string(key))
	}
}

// TestQuotedNames: every field name can be written in a template, and Quote does so.
func TestQuotedNames(t *testing.T) {
	for _, name := range []string{"km/h", "at:10", `5" disk`, "seq", "Order Date", `"`, "a"} {
		tmpl, err := ParseTemplate(Quote(name) + "/b/" + Quote(name) + ":3")
		require.NoError(t, err, name)
		require.Equal(t, []string{name, "b", name}, []string{tmpl.parts[0].field, tmpl.parts[1].field, tmpl.parts[2].field})
		require.Equal(t, 3, tmpl.parts[2].limit)
		require.Equal(t, -1, tmpl.counts())
	}
	for in, want := range map[string]string{`"a`: "closing quote", `"a"b`: "only ':' and a number", `""`: "names no field", "a:b": "must be in double quotes"} {
		_, err := ParseTemplate(in)
		require.ErrorContains(t, err, want, in)
	}
}

// TestSeqAndAFieldOfThatName: as the only part, "seq" is the field of that name. After other parts it counts records,
// as in files without the field.
func TestSeqAndAFieldOfThatName(t *testing.T) {
	const in = "seq,a\n17,x\n18,x\n"
	for template, want := range map[string]struct {
		keys []string
		note string
	}{
		"seq":       {[]string{"17", "18"}, "the key is the field seq"},
		"seq:2":     {[]string{"00", "01"}, `seq:2 counts records; the field seq is written "seq"`},
		"a/seq":     {[]string{"x/0000", "x/0001"}, `seq counts records`},
		`a/"seq"`:   {[]string{"x/17", "x/18"}, ""},
		`"seq"/seq`: {[]string{"17/0000", "18/0000"}, `seq counts records`},
	} {
		keys, notes := keysOf(t, in, template)
		require.Equal(t, want.keys, keys, template)
		require.Contains(t, strings.Join(notes, "\n"), want.note, template)
		require.LessOrEqual(t, len(notes), 1, template)
	}
}

// TestNotesOnKeysComeOnce: a note is given once, not for each key.
func TestNotesOnKeysComeOnce(t *testing.T) {
	var in strings.Builder
	in.WriteString("a\n")
	for range 30 {
		in.WriteString("x€\n")
	}
	keys, notes := keysOf(t, in.String(), "a:2/seq:1")
	require.Equal(t, "x/29", keys[29])
	require.Len(t, notes, 2)
	require.Contains(t, notes[0], `record 1: a:2 would cut a character of "x€" in two`)
	require.Contains(t, notes[1], `record 11 is number 10 under "x/", which has more than the 1 digits of seq:1`)
	keys, _ = keysOf(t, "a\n€\n", "a:1")
	require.Equal(t, []string{"€"}, keys, "no key ends without its first character")
}

// TestAmbiguousKeys: Ambiguous recognizes ambiguous keys by their slashes, and Conflict compares the fields of their
// records.
func TestAmbiguousKeys(t *testing.T) {
	tmpl, err := ParseTemplate("dir/Name:3")
	require.NoError(t, err)
	for key, want := range map[string]bool{"a/b": false, "a//b": true, "/a/b": true, "a/b/": true} {
		require.Equal(t, want, tmpl.Ambiguous([]byte(key)), key)
	}
	record := func(dir, name string) []byte { return fmt.Appendf(nil, `{"dir":%q,"name":%q,"n":1}`, dir, name) }
	require.Equal(t, `dir "/a" with Name "/b" and dir "/a/" with Name "b"`, tmpl.Conflict(record("/a", "/b"), record("/a/", "b")))
	require.Empty(t, tmpl.Conflict(record("a", "bcde"), record("a", "bcdf")), "the key has three bytes of it")
	require.Empty(t, tmpl.Conflict(record("a", "b"), []byte("written by somebody else")))
	for template, key := range map[string]string{"dir": "a//b", "dir/seq": "a//0001"} {
		tmpl, err := ParseTemplate(template)
		require.NoError(t, err)
		require.False(t, tmpl.Ambiguous([]byte(key)), template)
	}
}

// TestPlaceInALine: a line number says little about a JSON file that has all its records in one line.
func TestPlaceInALine(t *testing.T) {
	r := Record{Number: 49, Line: 1, Value: []byte(`{"country":"AD","name":"Sant Julià de Lòria","admin1":""}`)}
	require.Equal(t, `record 49 (line 1, it begins with {"country":"AD","name":"Sant Julià de L...)`, r.place("admin1"))
}
