package importer

import (
	"encoding/csv"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// rowsOf returns all rows of a text and their line numbers.
func rowsOf(in io.Reader, comma byte) (rows [][]string, lines []int64, err error) {
	s := newRowScanner(in, comma, false)
	for {
		if err := s.next(); errors.Is(err, io.EOF) {
			return rows, lines, nil
		} else if err != nil {
			return rows, lines, err
		}
		row := make([]string, len(s.row))
		for i := range row {
			row[i] = string(s.cell(i))
		}
		rows, lines = append(rows, row), append(lines, s.line)
	}
}

func TestRowsKeepTheirLines(t *testing.T) {
	text := "a,b\r\n\r\n\"x\r\ny\n\rz\",1\r\r\"\"\"q\"\"\",\n5\" nail, 6\" nail\n\"the \"best\" one\",\"\"\n\"a\" b,\"c\""
	want := [][]string{{"a", "b"}, {"x\r\ny\n\rz", "1"}, {`"q"`, ""}, {`5" nail`, ` 6" nail`}, {`the "best" one`, ""}, {`"a" b`, "c"}}
	for name, in := range map[string]io.Reader{"at once": strings.NewReader(text), "byte by byte": iotest.OneByteReader(strings.NewReader(text))} {
		t.Run(name, func(t *testing.T) {
			rows, lines, err := rowsOf(in, ',')
			require.NoError(t, err)
			require.Equal(t, want, rows)
			require.Equal(t, []int64{1, 3, 8, 9, 10, 11}, lines)
		})
	}
}

func TestRowsLongerThanTheBuffer(t *testing.T) {
	long := strings.Repeat("x", maxRow-100)
	rows, lines, err := rowsOf(strings.NewReader("a\n"+long+",\""+long[:50]+"\"\nb\n"), ',')
	require.NoError(t, err)
	require.Equal(t, [][]string{{"a"}, {long, long[:50]}, {"b"}}, rows)
	require.Equal(t, []int64{1, 2, 3}, lines)
}

// FuzzRows compares with encoding/csv: texts that it accepts, and that are unambiguous, give the same rows.
func FuzzRows(f *testing.F) {
	for _, s := range []string{flightsCSV, "a,b\r\n\r\n\"x\r\ny\",\"\"\"\"\n", "a\"b,\"c\"d\n", " \"a\" ,b", "\"a \"b\" c\",\r\"", "\"\r\n"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		rows, lines, err := rowsOf(strings.NewReader(text), ',')
		again, againLines, againErr := rowsOf(iotest.OneByteReader(strings.NewReader(text)), ',')
		require.Equal(t, err, againErr)
		require.Equal(t, rows, again)
		require.Equal(t, lines, againLines)
		if strings.Contains(strings.ReplaceAll(text, "\r\n", ""), "\r") { // a lone "\r" ends a line here, and is text for encoding/csv
			return
		}
		c := csv.NewReader(strings.NewReader(text))
		c.FieldsPerRecord = -1
		want, wantErr := c.ReadAll()
		if wantErr != nil {
			return
		}
		require.NoError(t, err)
		for _, row := range rows {
			for i := range row { // encoding/csv changes line ends within quotes too
				row[i] = strings.ReplaceAll(row[i], "\r\n", "\n")
			}
		}
		require.Equal(t, want, rows)
	})
}

// FuzzTables: the records of any table are valid JSON, and the detected types fit the values.
func FuzzTables(f *testing.F) {
	for _, s := range []string{flightsCSV, "a;b\n1,5;2\n3;\n", "sep=|\na|b\n1.234|1,234.5\n", "t\n\na,b,\n1,2,\n", "a\n1e5\n-0.0\n+1\n"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		values, _, err := readTable(strings.ToValidUTF8(text, "?"), Options{})
		if err != nil {
			require.NotContains(t, err.Error(), "is not a number of type", "a type that was found takes all values")
		}
		for _, v := range values {
			requireJSON(t, v)
		}
	})
}
