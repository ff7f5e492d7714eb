package operators

import (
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
			require.Equal(t, r.want, f.Match([]byte("eu/ann"), []byte(r.value)), "%s of %s", where, r.value)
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
			require.Equal(t, want, f.Match(nil, []byte(value)), "%s of %s", where, value)
		}
	}
}
