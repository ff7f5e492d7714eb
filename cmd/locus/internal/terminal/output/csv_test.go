package output

import (
	"encoding/csv"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCSV(t *testing.T) {
	var b strings.Builder
	c := NewCSV(&b, Formulas{}, "key", "count()")
	require.NoError(t, c.Row("AT&T", "1"))
	require.NoError(t, c.Row("a,b \"c\"\td\ne", ""))
	require.NoError(t, c.Flush())
	require.Equal(t, "key,count()\nAT&T,1\n\"a,b \"\"c\"\"\td\ne\",\n", b.String())
}

// TestCSVOfOneEmptyCell: a record with one empty cell is not lost, as it would be if it were written as an empty line.
func TestCSVOfOneEmptyCell(t *testing.T) {
	var b strings.Builder
	c := NewCSV(&b, Formulas{}, "name")
	require.NoError(t, c.Row(""))
	require.NoError(t, c.Flush())
	rows, err := csv.NewReader(strings.NewReader(b.String())).ReadAll()
	require.NoError(t, err)
	require.Equal(t, [][]string{{"name"}, {""}}, rows)
}

func TestCSVReportsWriteErrors(t *testing.T) {
	closed := errors.New("closed")
	c := NewCSV(failing{closed}, Formulas{}, "a", "b")
	require.ErrorIs(t, c.Flush(), closed)
	require.ErrorIs(t, c.Row("1", "2"), closed)
	require.ErrorIs(t, c.Row(""), closed)
}

type failing struct{ err error }

func (f failing) Write([]byte) (int, error) { return 0, f.err }
