package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestEmptyStrings: databases write null and the empty string differently. Both became a missing field without a remark.
func TestEmptyStrings(t *testing.T) {
	const omitted, kept = `{"id":1,"s":"x"}{"id":2}{"id":3}`, `{"id":1,"s":"x"}{"id":2}{"id":3,"s":""}`
	const rule = "+----+------+\n"
	for name, c := range map[string]struct {
		text   string
		o      Options
		remark string
	}{
		"CSV of PostgreSQL": {"id,s\n1,x\n2,\n3,\"\"\n", Options{}, "an empty string (line 4) and null (line 3)"},
		"read once":         {"id,s\n1,x\n2,\n3,\"\"\n", Options{Types: map[string]Type{"id": Number, "s": Text}}, "an empty string (line 4) and null (line 3)"},
		"COPY":              {"1\tx\n2\t\\N\n3\t\n", Options{Escapes: true, Header: []string{"id", "s"}}, "an empty string (line 3) and null (line 2)"},
		"printed by MySQL": {rule + "| id | s    |\n" + rule + "|  1 | x    |\n|  2 | NULL |\n|  3 |      |\n" + rule, Options{},
			"an empty string (line 6) and null (line 5)"},
		"a word or nothing": {"id,s\n1,x\n2,\n3,\"\"\n", Options{Null: []string{"NA", ""}}, "an empty string (line 4) and null (line 3)"},
		"a word for null":   {"id,s\n1,x\n2,NA\n3,\n", Options{Null: []string{"NA"}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			values, found, err := readTable(c.text, c.o)
			require.NoError(t, err)
			require.Equal(t, omitted, strings.Join(values, ""))
			require.Equal(t, c.remark != "", strings.Contains(found, c.remark+" are both omitted: --empty-strings keeps the strings"), found)

			c.o.EmptyStrings = true
			values, found, err = readTable(c.text, c.o)
			require.NoError(t, err)
			require.Equal(t, kept, strings.Join(values, ""))
			require.NotContains(t, found, "--empty-strings")
		})
	}
	for _, text := range []string{"id,s\n1,x\n2,\n", "\"id\",\"s\"\n\"1\",\"x\"\n\"2\",\"\"\n", "id,s,\n1,x,\n2,\"\",\n"} {
		_, found, err := readTable(text, Options{})
		require.NoError(t, err)
		require.NotContains(t, found, "--empty-strings", "only one kind")
	}
	_, found, err := readTable("id,s\n1,x\n2,\n3,\"\"\n", Options{Null: []string{"NA"}})
	require.NoError(t, err)
	require.Contains(t, found, "--null needs a final comma")
}

// TestNullHintKeepsNull: with --empty-strings, a --null without a final comma turns the nulls of PostgreSQL into strings.
func TestNullHintKeepsNull(t *testing.T) {
	for _, word := range []string{"NaN", "NULL"} {
		text := "id,n,s\n1,5,x\n2," + word + ",\n3,6,\"\"\n"
		for _, keep := range []bool{false, true} { // without the flag, the summary advises it
			_, found, err := readTable(text, Options{EmptyStrings: keep})
			require.NoError(t, err)
			require.Contains(t, found, "--null "+word+",")
		}
		values, _, err := readTable(text, Options{EmptyStrings: true, Null: []string{word, ""}})
		require.NoError(t, err)
		require.Equal(t, `{"id":1,"n":5,"s":"x"}{"id":2}{"id":3,"n":6,"s":""}`, strings.Join(values, ""))
	}
}

func TestKeptStrings(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		o    Options
		want string
	}{
		"among numbers":    {"id,n\n1,5\n2,\"\"\n3,\n", Options{}, `{"id":1,"n":"5"}{"id":2,"n":""}{"id":3}`},
		"named as numbers": {"id,n\n1,5\n2,\"\"\n", Options{Types: map[string]Type{"n": Number}}, `{"id":1,"n":5}{"id":2}`},
		"spaces":           {"id,s\n1,x\n2, \n", Options{}, `{"id":1,"s":"x"}{"id":2,"s":" "}`},
		"a whole row":      {"id,s\n1,x\n,\"\"\n,\n", Options{}, `{"id":1,"s":"x"}{"s":""}`},
		"a short row":      {"id,s,t,\n1,x,y,\n2,\n", Options{Null: []string{"NA"}}, `{"id":1,"s":"x","t":"y"}{"id":2,"s":""}`},
	} {
		c.o.EmptyStrings = true
		values, _, err := readTable(c.text, c.o)
		require.NoError(t, err, name)
		require.Equal(t, c.want, strings.Join(values, ""), name)
	}
}
