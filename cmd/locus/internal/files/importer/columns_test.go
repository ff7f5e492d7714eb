package importer

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// readTables reads the files of one import. With apart, each file is read before the next one is examined, as happens
// behind a stream.
func readTables(t *testing.T, o Options, texts []string, apart bool) (values, found []string, mixed []string) {
	t.Helper()
	o.Columns, o.Format = &Columns{}, CSV
	read := func(p *Plan, text string) {
		r, err := p.Open(&textSource{text: text})
		require.NoError(t, err)
		var all strings.Builder
		for {
			rec, err := r.Next()
			if errors.Is(err, io.EOF) {
				break
			}
			require.NoError(t, err)
			all.Write(rec.Value)
		}
		values, found = append(values, all.String()), append(found, r.Found().String())
	}
	var plans []*Plan
	for i, text := range texts {
		o.Name = string(rune('a' + i))
		p, err := Examine(&textSource{text: text}, o)
		require.NoError(t, err)
		plans = append(plans, p)
		if apart {
			read(p, text)
		}
	}
	for i, p := range plans {
		if !apart {
			read(p, texts[i])
		}
	}
	return values, found, o.Columns.Mixed()
}

// TestColumnsOfSeveralFiles: a column has one type in all files of an import. With types by file, sum(sold) would leave
// out the files in which it is text, and 80331 would form two groups.
func TestColumnsOfSeveralFiles(t *testing.T) {
	for name, c := range map[string]struct {
		o           Options
		texts, want []string
		found       string
	}{
		"no value in one": {Options{}, []string{"d,n\n1,5\n", "d,n\n2,n/a\n3,9\n"}, []string{`{"d":1,"n":"5"}`, `{"d":2,"n":"n/a"}{"d":3,"n":"9"}`},
			`n text (all but "n/a" in line 2 of b are numbers: --null n/a)`},
		"null":           {Options{Null: []string{"n/a"}}, []string{"d,n\n1,5\n", "d,n\n2,n/a\n3,9\n"}, []string{`{"d":1,"n":5}`, `{"d":2}{"d":3,"n":9}`}, "n number"},
		"postal codes":   {Options{}, []string{"z,n\n80331,1\n", "n,z\n2,01067\n"}, []string{`{"z":"80331","n":1}`, `{"n":2,"z":"01067"}`}, "z text"},
		"SAS and others": {Options{}, []string{"n\n.5\n", "n\n0.5\n"}, []string{`{"n":0.5}`, `{"n":0.5}`}, "n number"},
		"behind the sample": {Options{}, []string{"n\n5\n", "n\n" + strings.Repeat("6\n", 50_000) + "x7\n"},
			[]string{`{"n":"5"}`, strings.Repeat(`{"n":"6"}`, 50_000) + `{"n":"x7"}`}, `n text ("x7" in line 50002 of b is not a number)`},
		"separators":   {Options{}, []string{"d;n\n1;2,5\n", "d,n\n1,\"3,5\"\n"}, []string{`{"d":1,"n":"2,5"}`, `{"d":1,"n":"3,5"}`}, `has a decimal comma`},
		"3 and 3.0":    {Options{}, []string{"d,n\n1,3\n2,4\n", "d,n\n1,3.0\n2,\n"}, []string{`{"d":1,"n":3}{"d":2,"n":4}`, `{"d":1,"n":3.0}{"d":2}`}, "n number"},
		"versions":     {Options{}, []string{"v\n2.4\n2.40\n", "v\n3\n"}, []string{`{"v":"2.4"}{"v":"2.40"}`, `{"v":"3"}`}, "v text"},
		"other fields": {Options{}, []string{"a,b\n1,x\n", "a,c\n2,3\n"}, []string{`{"a":1,"b":"x"}`, `{"a":2,"c":3}`}, "a number, b text"},
	} {
		t.Run(name, func(t *testing.T) {
			values, found, mixed := readTables(t, c.o, c.texts, false)
			require.Equal(t, c.want, values)
			require.Contains(t, found[0], c.found)
			require.Empty(t, mixed)
		})
	}
}

// TestColumnsOfFilesThatWait: if a file can be examined only after another one was read, a column with two types is
// reported with the cure.
func TestColumnsOfFilesThatWait(t *testing.T) {
	values, _, mixed := readTables(t, Options{}, []string{"d,n\n1,5\n", "d,n\n2,x\n3,9\n", "d,n\n4,7\n"}, true)
	require.Equal(t, []string{`{"d":1,"n":5}`, `{"d":2,"n":"x"}{"d":3,"n":"9"}`, `{"d":4,"n":"7"}`}, values)
	require.Equal(t, "column n is number in a and text in b: --types n=text gives it one type in all files", mixed[0])
}

// TestCurrenciesOfSeveralFiles: amounts in two currencies are refused in two files as in one.
func TestCurrenciesOfSeveralFiles(t *testing.T) {
	o := Options{Format: CSV, Types: map[string]Type{"a": Text, "n": Number}, Columns: &Columns{}}
	for i, text := range []string{"a,n\nx,$5\n", "a,n\nx,€5\n"} {
		r, err := Open(&textSource{text: text}, o)
		require.NoError(t, err)
		_, err = r.Next()
		if i == 0 {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, "is in another currency")
		}
	}
}

// TestColumnsThatDifferInLetterCase: a sum over one of them would miss the records of the other file.
func TestColumnsThatDifferInLetterCase(t *testing.T) {
	_, _, mixed := readTables(t, Options{}, []string{"d,Sold\n1,5\n", "d,sold\n2,6\n"}, true)
	require.Equal(t, []string{"column sold in b is not column Sold of the files before it: names are case-sensitive"}, mixed)
	_, _, mixed = readTables(t, Options{}, []string{"d,sold\n1,5\n", "d,sold\n2,6\n"}, true)
	require.Empty(t, mixed)
}
