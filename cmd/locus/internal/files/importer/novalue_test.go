package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestNullIsProposedForNoValue: --null is only proposed for what people write for a missing value. A column of numbers
// may also have one text.
func TestNullIsProposedForNoValue(t *testing.T) {
	for value, null := range map[string]string{
		"n/a": "n/a", "NA": "NA", "null": "null", "NaN": "NaN", "-": "-", "--": "--", "?": "'?'", "unknown": "unknown", "None": "None",
		"..": "..", "n.a.": "n.a.", "(null)": "'(null)'", "#N/A": "'#N/A'", "#DIV/0!": "'#DIV/0!'", "–": "'–'", "no data": "'no data'", " - ": "-",
		"x": "", "Once upon": "", "\"Once upon\na time\"": "", "Bonn": "", "total": "",
	} {
		_, found, err := readTable("n,v\na,1\nb,"+value+"\nc,3\n", Options{})
		require.NoError(t, err)
		if null == "" {
			require.NotContains(t, found, ": --null", value)
			require.Contains(t, found, "is not a number", value)
			continue
		}
		require.Contains(t, found, "are numbers: --null "+null+")", value)
	}
}

// TestTextsForSpreadsheets: ="00123" is how programs keep a spreadsheet from reading a text as a number.
func TestTextsForSpreadsheets(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"leading zeros":    {"id,n\n=\"00123\",5\n=\"00124\",6\n", `{"id":"00123","n":5}{"id":"00124","n":6}`},
		"in quotes":        {"id,n\n\"=\"\"00123\"\"\",5\n", `{"id":"00123","n":5}`},
		"a quote within":   {"id,n\n\"=\"\"5\"\"\"\" nail\"\"\",5\n", `{"id":"5\" nail","n":5}`},
		"plain numbers":    {"id;n\n=\"123\";5\n=\"124\";6\n", `{"id":"123","n":5}{"id":"124","n":6}`},
		"some of them":     {"id,n\n123,5\n=\"124\",6\n", `{"id":"123","n":5}{"id":"124","n":6}`},
		"nothing":          {"id,n\n=\"\",5\n", `{"n":5}`},
		"names of columns": {"=\"id\",=\"n\"\nx,5\n", `{"id":"x","n":5}`},
		"formulas":         {"id,n\n=A1,5\n\"=\"\"a\"\"&\"\"b\"\"\",6\n=,7\n\"=\"\"\",8\n", `{"id":"=A1","n":5}{"id":"=\"a\"&\"b\"","n":6}{"id":"=","n":7}{"id":"=\"","n":8}`},
		"a text of such":   {"id,n\n\"=\"\"=\"\"\"\"x\"\"\"\"\"\"\",5\n", `{"id":"=\"x\"","n":5}`},
	} {
		t.Run(name, func(t *testing.T) {
			values, _, err := readTable(c.text, Options{})
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
		})
	}
	keys, _, err := readAll(t, "id,n\n=\"00123\",5\n", CSV, "id")
	require.NoError(t, err)
	require.Equal(t, []string{"00123"}, keys)
}

// TestSeveralTextsForNoValue: formulas of spreadsheets fail in several ways, and people write no value in several.
func TestSeveralTextsForNoValue(t *testing.T) {
	for text, want := range map[string]string{
		"5\n#N/A\n#DIV/0!\n":                 `all but "#N/A" in line 3 and "#DIV/0!" are numbers: --null '#N/A,#DIV/0!'`,
		"5\n#REF!\n#DIV/0!\n#REF!\n7\nn/a\n": `all but "#REF!" in line 3, "#DIV/0!" and "n/a" are numbers: --null '#REF!,#DIV/0!,n/a'`,
		"5\n-\n#VALUE!\nx\n7\n8\n9\n":        `"-" in line 3 is not a number`,
		"5\nna\n-\n--\n?\n.\n7\n8\n9\n10\n":  `"na" in line 3 is not a number`,
	} {
		_, found, err := readTable("n\n"+text, Options{})
		require.NoError(t, err)
		require.Contains(t, found, want)
	}
	_, found, err := readTable("n,m\n\t,1\n5,1\n6,1\n", Options{})
	require.NoError(t, err)
	require.Contains(t, found, `n text ("\t" in line 2 is not a number)`)
	_, found, err = readTable("n,m\n"+strings.Repeat("-,1\n.,1\n6,1\n7,1\n", settled)+"x,1\n", Options{})
	require.NoError(t, err)
	require.NotContains(t, found, "all but", "a late word")
	values, _, err := readTable("n,m\n5,1\n#N/A,2\n#DIV/0!,3\n", Options{Null: []string{"#N/A", "#DIV/0!"}})
	require.NoError(t, err)
	require.Equal(t, []string{`{"n":5,"m":1}`, `{"m":2}`, `{"m":3}`}, values)
}
