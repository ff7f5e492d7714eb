package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestHeadersOfSeveralRows: pandas writes a row for each level of the columns' names, and one with the names of the
// index. Read below a header of one row they would be records, and their years would count as values.
func TestHeadersOfSeveralRows(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"a pivot table":       {",w,w\nyear,2020,2021\ncity,,\nA,5,6\nB,7,8\n", "3 rows, lines 1 to 3: --skip 3 --header column_1,column_2,column_3 names the columns; --skip 0 takes line 1 alone"},
		"one year":            {",w\nyear,2020\ncity,\nA,5\nB,7\n", "3 rows, lines 1 to 3: --skip 3 --header column_1,column_2 "},
		"months":              {",w,w\nmonth,1,2\ncity,,\nA,5,6\nB,7,8\n", "--skip 3 --header column_1,column_2,column_3 "},
		"of texts":            {",w,w\nyear,2020,2021\ncity,,\nA,x,y\nB,z,x\n", "--skip 3 --header column_1,column_2,column_3 "},
		"prices":              {"Price,Close,High\nTicker,AAPL,AAPL\nDate,,\n2024-01-02,1.5,2.5\n2024-01-03,3.5,4.5\n", "--skip 3 --header column_1,column_2,column_3 "},
		"several functions":   {",a,a\n,mean,max\ng,,\nx,1.5,2\ny,5.5,6\n", "--skip 3 --header column_1,column_2,column_3 "},
		"no name of an index": {",a,a\n,mean,max\n0,1.5,2\n1,5.5,6\n", "two rows, lines 1 and 2: --skip 2 --header column_1,column_2,column_3 "},
		"no name, but years":  {",w,w\nyear,2020,2021\nA,5,6\nB,7,8\n", "two rows, lines 1 and 2: --skip 2 --header column_1,column_2,column_3 "},
		"two indices":         {",,w,w\nyear,,2020,2021\ncity,kind,,\nA,x,5,6\nB,y,7,8\n", "--skip 3 --header column_1,column_2,column_3,column_4 "},
		"words above words":   {",v,v\ncolor,blue,red\nshape,,\nround,a,b\nflat,c,d\n", "--skip 3 --header column_1,column_2,column_3 "},
		"two groups":          {",v,v,w,w\nshop,7,3,7,3\nitem,,,,\nA,5,6,7,8\nB,1,2,3,4\n", "--skip 3 --header column_1,column_2,column_3,column_4,column_5 "},
		"three levels":        {",w,w\nyear,2020,2021\nmonth,1,1\ncity,,\nA,5,6\nB,7,8\n", "4 rows, lines 1 to 4: --skip 4 --header column_1,column_2,column_3 "},
		"merged cells":        {"City,Sales,\n,2023,2024\nRome,10,20\nOslo,5,6\n", "two rows, lines 1 and 2: --skip 2 --header column_1,column_2,column_3 "},
		"a name with a comma": {";a,b;a,b\nyear;2020;2021\ncity;;\nA;5;6\n", "--header column_1,column_2,column_3 "},
		"below a title":       {"# by me\n,w,w\nyear,2020,2021\ncity,,\nA,5,6\nB,7,8\n", "lines 2 to 4: --skip 4 --header column_1,column_2,column_3 names the columns; --skip 1 takes line 2 alone"},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := readTable(c.text, Options{})
			require.ErrorContains(t, err, c.want)
		})
	}
}

// TestRecordsWithoutValuesAreNoHeaders: a record may have nothing but its name, also near the header.
func TestRecordsWithoutValuesAreNoHeaders(t *testing.T) {
	for _, text := range []string{
		"name,a,b\nAnn,,\nBob,2,3\nCid,4,5\n",
		"name,a,b\nAnn,1,2\nBob,,\nCid,4,5\n",
		"name,a,b\nAnn,x,y\nBob,,\nCid,z,x\n",
		"town,n\nRome,1800\nOslo,\nBern,35000\n",
		"town,born,died\nAnn,1950,2020\nBob,,\nCid,1890,1960\n",
		",a,b\nx,1,2\ny,,\nz,4,5\n",
		",v,v\n0,1,2\n1,,\n2,4,5\n",
		",v,v\nx,5,2\ny,1,4\nz,4,5\n",
		",v,v\nx,5,2\ny,,\nz,4,5\n",
		",v,v,name\nx,240,402,$45\ny,,,\nz,385,374,$81\n",
		",day,day,n\n/a,2024-12-01,false,1967\n/b,,,\n/c,2024-11-05,false,1953\n",
		",day\nx,12 mm\ny,\nz,rain\n",
	} {
		values, _, err := readTable(text, Options{})
		require.NoError(t, err, text)
		require.Len(t, values, strings.Count(text, "\n")-1, text)
	}
}
