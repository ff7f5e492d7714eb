package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestTablesWithMoreThanRecords: what a table has beside its records is refused or named, so that it is not counted.
func TestTablesWithMoreThanRecords(t *testing.T) {
	for name, c := range map[string]struct{ text, found, refused string }{
		"two rows of names":        {"City,Sales,Sales\n,2023,2024\nRome,10,20\nOslo,5,6\n", "", "the header seems to have two rows, lines 1 and 2: --skip 2 --header"},
		"names of groups":          {"City,Sales,\n,2023,2024\nRome,10,20\nOslo,5,6\n", "", "the header seems to have two rows"},
		"a second table":           {"Name,City\nAnn,Rome\nBob,Oslo\n\nItem,Colour\nPen,Red\nInk,Blue\n", `"Item" in line 5 is below the only blank line; if another table begins there`, ""},
		"groups of records":        {"a,b\n1,2\n\n3,4\n\n5,6\n", "CSV with ','; 2 columns: a number, b number", ""},
		"lines of psql":            {" id | t   | n \n----+-----+---\n  1 | a  +| 5\n    | b   | \n  2 | c   | 6\n(2 rows)\n", "", "line 3 has a value with a line break, which psql prints as '+'"},
		"a plus in psql":           {" id | t  | n \n----+----+---\n  1 | A+ | 5\n(1 row)\n", "t text", ""},
		"totals in another column": {"Shop,Item,Sold\nA,x,5\n,Total,5\n", `"Total" in line 3 seems to be a row of totals`, ""},
		"totals below the prices":  {"Item,Qty,Unit price,Total\nPen,2,1.50,3.00\nBook,1,12.00,12.00\n,,,\n,,Subtotal,15.00\n,,VAT,2.85\n,,Total,17.85\n", `"Unit price" text ("Subtotal" in line 5 is not a number), Total number; 1 row without a value skipped, 2 rows seem to hold totals and are imported too, the first is "Subtotal" in line 5 (--rows 2 leaves out the last 3 rows), --types`, ""},
		"totals below a net price": {"Item,Price,n\nPen,1,3\nInk,1,3\n\n,Net,6\n,VAT,1\n,Total,7\n", `"Total" in line 7 seems to be a row of totals and is imported too (--rows 2 leaves out the last 3 rows)`, ""},
		"totals of nested groups":  {"Area,Shop,Item,n\nN,A,x,1\n,Total,,1\n,B,y,1\n,Total,,1\nTotal,,,2\n", `3 rows seem to hold totals and are imported too, the first is "Total" in line 3`, ""},
		"totals and more records":  {"Item,Price,n\nPen,1,3\n,Total,3\nBook,2,4\n,Total,4\n", `2 rows seem to hold totals and are imported too, the first is "Total" in line 3, --types`, ""},
		"totals between records":   {"Day,Shop,Sold\n1 Jan,A,5\nSubtotal,,5\n2 Jan,B,7\nSubtotal,,7\nTotal,,12\n", `3 rows seem to hold totals and are imported too, the first is "Subtotal" in line 3`, ""},
		"totals of a pivot table":  {"Ort,n\nBonn,5\nGesamtergebnis,5\n", `"Gesamtergebnis" in line 3 seems to be a row of totals`, ""},
		"a missing text":           {"id\tended\n1\t\\N\n2\tMay\n", `ended text ("\\N" in line 2 may stand for no value: --null '\N')`, ""},
		"a small number":           {"x\n0.05\n5e-400\n", `x text ("5e-400" in line 3 has more digits than a number keeps)`, ""},
		"a remark and two fields":  {"# remark\nchr1\t5\nchr2\t6\n", "", "seems to be a record, not a header"},
		"lists between tabs":       {"#CHROM\tPOS\tINFO\nchr1\t1\tA=1;B=2;C=3;D=4\nchr1\t2\tA=1;B=2;C=3;D=4\n", "CSV with tabs; 3 columns", ""},
		"a note below the table":   {"name,n\na,1\nb,2\nNote: n is provisional\n", "is below the table and skipped", ""},
	} {
		t.Run(name, func(t *testing.T) {
			_, found, err := readTable(c.text, Options{})
			if c.refused != "" {
				require.ErrorContains(t, err, c.refused)
				return
			}
			require.NoError(t, err)
			require.Contains(t, found, c.found)
			require.Equal(t, name == "a second table", strings.Contains(found, "the only blank line"))
		})
	}
}
