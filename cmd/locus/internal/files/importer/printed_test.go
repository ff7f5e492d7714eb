package importer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPrintedTablesHaveNoQuotes: MySQL, SQLite and psql print texts as they are, so a quote is text and joins no rows.
func TestPrintedTablesHaveNoQuotes(t *testing.T) {
	for name, text := range map[string]string{
		"MySQL": "+----+------+\n| id | name |\n+----+------+\n|  1 | \"a   |\n|  2 | Joe\" |\n|  3 | \"Al\" |\n+----+------+\n",
		"psql":  " id | name\n----+------\n  1 | \"a\n  2 | Joe\"\n  3 | \"Al\"\n(3 rows)\n",
	} {
		t.Run(name, func(t *testing.T) {
			_, records, err := readAll(t, text, CSV, "seq")
			require.NoError(t, err)
			require.Equal(t, []string{`{"id":1,"name":"\"a"}`, `{"id":2,"name":"Joe\""}`, `{"id":3,"name":"\"Al\""}`}, records)
		})
	}
}

// TestLinesOfAPrintedTable: a '|' within a field would shift the fields behind it.
func TestLinesOfAPrintedTable(t *testing.T) {
	_, _, err := readAll(t, "+----+------+\n| id | name |\n+----+------+\n|  1 | a|b  |\n+----+------+\n", CSV, "seq")
	require.ErrorContains(t, err, "a field has a '|'")
	require.ErrorContains(t, err, "line 4")
}

// TestNULLInPrintedTables: MySQL prints a missing value as NULL, in columns of texts too.
func TestNULLInPrintedTables(t *testing.T) {
	text := "+----+------+\n| id | name |\n+----+------+\n|  1 | NULL |\n|  2 | Al   |\n+----+------+\n"
	values, found, err := readTable(text, Options{})
	require.NoError(t, err)
	require.Equal(t, []string{`{"id":1}`, `{"id":2,"name":"Al"}`}, values)
	require.Contains(t, found, "NULL stands for no value")
	values, _, err = readTable(text, Options{Null: []string{"-"}})
	require.NoError(t, err)
	require.Equal(t, `{"id":1,"name":"NULL"}`, values[0])
	values, _, err = readTable(text, Options{Types: map[string]Type{"id": Number, "name": Text}})
	require.NoError(t, err)
	require.Equal(t, `{"id":1}`, values[0], "in one pass, too")
}
