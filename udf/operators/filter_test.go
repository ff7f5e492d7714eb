package operators

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
)

func TestFilter(t *testing.T) {
	for where, records := range map[string][]struct {
		value string
		want  bool
	}{
		`status == "old"`:            {{`{"status":"old"}`, true}, {`{"status":"new"}`, false}, {`{}`, false}, {`old`, false}},
		`status != "new"`:            {{`{"status":7}`, false}, {`{"status":"old"}`, true}, {`{}`, false}},
		`status == null`:             {{`no JSON`, false}, {`{}`, true}, {``, false}},
		`(age + 1 ?? 0) < 5`:         {{`{"age":"old"}`, false}, {`{"age":1}`, true}},
		`key[0] == "eu" and age > 3`: {{`{"age":4}`, true}, {`{"age":3}`, false}},
		`value == "old"`:             {{`old`, true}, {`new`, false}},
	} {
		f, err := NewFilter(where)
		require.NoError(t, err)
		for _, r := range records {
			fits, err := f.Match([]byte("eu/ann"), []byte(r.value))
			require.NoError(t, err)
			require.Equal(t, r.want, fits, "%s of %s", where, r.value)
		}
	}
	for _, where := range []string{"", " ", "status ==", "age + 1", `"status" == "old"`} {
		_, err := NewFilter(where)
		require.ErrorAs(t, err, new(*api.InvalidArgumentError), "%q", where)
	}
}

// A query has a note for a comparison of two texts, but nobody reads the notes of a job. With SQL's quotes around a name,
// this part of the condition was true of all records, and the job deleted those that it was meant to spare.
func TestAFilterRefusesNamesInQuotes(t *testing.T) {
	for _, where := range []string{`"status" != 'new' and age > 3`, `age > 90 or "deleted at" IS NOT NULL`} {
		_, err := NewFilter(where)
		require.ErrorAs(t, err, new(*api.InvalidArgumentError), where)
		require.ErrorContains(t, err, "a field of that name is written")
	}
}

// A field that is cut off, or lies behind the damage, is not found. It was taken for null, and a job deleted the record.
func TestAFilterSparesDamagedObjects(t *testing.T) {
	for where, want := range map[string]bool{`user == null`: false, `value startsWith "{"`: true} {
		f, err := NewFilter(where)
		require.NoError(t, err)
		for _, value := range []string{`{"user":"an`, `{"name":"ann","us`, `{no JSON`} {
			fits, err := f.Match(nil, []byte(value))
			require.NoError(t, err)
			require.Equal(t, want, fits, "%s of %s", where, value)
		}
	}
}

// A filter runs on the sequencer. Without a bound, each of these patterns held up the writes of a range for a second at one
// large record.
func TestAFilterBoundsItsPatterns(t *testing.T) {
	large := []byte(strings.Repeat("a", 512<<10))
	f, err := NewFilter(strings.Repeat(`value matches '(\\pL|\\d){1,60}!' or `, 20) + `key == "a"`)
	require.NoError(t, err)
	_, err = f.Match([]byte("a"), large)
	require.ErrorAs(t, err, new(*api.LimitError))
	fits, err := f.Match([]byte("a"), large[:100])
	require.True(t, fits && err == nil, "each record has a bound of its own: %v", err)

	f, err = NewFilter(`value matches '^a+(old|stale)?$'`)
	require.NoError(t, err)
	fits, err = f.Match(nil, large)
	require.True(t, fits && err == nil, "a usual pattern takes the largest value: %v", err)
}
