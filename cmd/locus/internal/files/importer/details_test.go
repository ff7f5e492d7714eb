package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDetailsAboveTheHeader: names and values above a table are not its header, also if they are as wide as the table,
// as spreadsheets save them.
func TestDetailsAboveTheHeader(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"padded": {
			"Account:,12345,\nPeriod:,January,\n\nDate,Text,Amount\n2024-01-02,Rent,-12.50\n2024-01-03,Pay,200.00\n",
			`{"Date":"2024-01-02","Text":"Rent","Amount":-12.50}{"Date":"2024-01-03","Text":"Pay","Amount":200.00}`,
		},
		"no blank line": {
			"Account:,12345,\nPeriod:,January,\nDate,Text,Amount\n2024-01-02,Rent,-12.50\n2024-01-03,Pay,200.00\n",
			`{"Date":"2024-01-02","Text":"Rent","Amount":-12.50}{"Date":"2024-01-03","Text":"Pay","Amount":200.00}`,
		},
		"texts alone":        {"Shop:,Main,\nPeriod:,January,\n\nName,City,Land\nAnna,Bonn,DE\nBob,Rome,IT\n", `{"Name":"Anna","City":"Bonn","Land":"DE"}{"Name":"Bob","City":"Rome","Land":"IT"}`},
		"as wide":            {"Report,Sales\n\nDate,Amount\n2024-01-02,5\n2024-01-03,7\n", `{"Date":"2024-01-02","Amount":5}{"Date":"2024-01-03","Amount":7}`},
		"one record":         {"Report,Sales\n\nDate,Amount\n2024-01-02,5\n", `{"Date":"2024-01-02","Amount":5}`},
		"of a bank":          {"Kontonummer:;DE12 3456;\n\nTag;Text;Betrag\n02.01.2024;Miete;-12,50\n03.01.2024;Lohn;1.200,00\n", `{"Tag":"02.01.2024","Text":"Miete","Betrag":-12.50}{"Tag":"03.01.2024","Text":"Lohn","Betrag":1200.00}`},
		"a title too":        {"Sales\n\nShop:,Main,\nFrom:,2024-01-01,\n\nDate,Text,Amount\n2024-01-02,Rent,-12.50\n", `{"Date":"2024-01-02","Text":"Rent","Amount":-12.50}`},
		"groups of names":    {",2023,,2024,\nshop,Q1,Q2,Q1,Q2\nA,1,2,3,4\n", `{"shop":"A","Q1":1,"Q2":2,"Q1_2":3,"Q2_2":4}`},
		"years below groups": {",Sales,,Costs,\nshop,2023,2024,2023,2024\nA,1,2,3,4\n", `{"shop":"A","2023":1,"2024":2,"2023_2":3,"2024_2":4}`},
		"a short table below": {
			"IBAN;DE12\nBank;ING\nVon;1.1.2024\nSaldo;1.234,56;EUR\n\nTag;Text;Saldo;Geld;Betrag;Geld\n31.01.2024;Miete;1,50;EUR;-12,34;EUR\n",
			`{"Tag":"31.01.2024","Text":"Miete","Saldo":1.50,"Geld":"EUR","Betrag":-12.34,"Geld_2":"EUR"}`,
		},
		"a letter above": {
			"Statement of account\nAnna Smith\nMain street 5\nBonn\n\nDate,Text,Amount\n2024-01-02,Rent,-12.50\n", `{"Date":"2024-01-02","Text":"Rent","Amount":-12.50}`,
		},
		"of the World Bank": {
			"\"Data Source\",\"World Development Indicators\",\n\n\"Last Updated Date\",\"2024-06-28\",\n\n" +
				"\"Country Name\",\"Country Code\",\"1960\",\"1961\",\n\"Aruba\",\"ABW\",\"54608\",\"55811\",\n",
			`{"Country Name":"Aruba","Country Code":"ABW","1960":54608,"1961":55811}`,
		},
		"years below a source": {"Source:,World Bank,\n\nCountry,1960,1961\nAruba,5,6\nMalta,7,8\n", `{"Country":"Aruba","1960":5,"1961":6}{"Country":"Malta","1960":7,"1961":8}`},
	} {
		t.Run(name, func(t *testing.T) {
			values, _, err := readTable(c.text, Options{})
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
		})
	}
}

// TestHeadersInDoubt: if two lines can be the header, the import names both.
func TestHeadersInDoubt(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"one column tells":     {"Report,Sales\n\nshop,amount\nA,5\nB,7\n", "line 1 or in line 3: --skip 0 or --skip 2"},
		"no colons":            {"Account,Main,\n\nName,City,Land\nAnna,Bonn,DE\nBob,Rome,IT\n", "line 1 or in line 3: --skip 0 or --skip 2"},
		"names in two lines":   {"Region,2023,,2024,\n,Q1,Q2,Q1,Q2\nA,1,2,3,4\nB,5,6,7,8\n", "line 1 or in line 2: --skip 0 or --skip 1"},
		"a value above":        {"Class,5b\nTeacher,Ms Smith\n\nName,Grade\nAnna,A\nBob,B\n", "line 1 or in line 4: --skip 0 or --skip 3"},
		"two tables, proven":   {"# of the web\nPage,Views\n/a,5\n/b,7\n\nDay,Views\n1/1/24,5\n1/2/24,6\n", "two tables, with headers in lines 2 and 6: --skip 1 --rows 2 reads the first and --skip 5 the other"},
		"two titled tables":    {"Sales\ncity,n\nRome,3\nOslo,4\n\nCosts\ncity,n,cur\nRome,7,EUR\n", "two tables, with headers in lines 2 and 7: --skip 1 --rows 2 reads the first and --skip 6 the other"},
		"titles with gaps":     {"Sales\n\ncity,n\nRome,3\nOslo,4\n\nCosts\n\ncity,n,cur\nRome,7,EUR\n", "in lines 3 and 9: --skip 2 --rows 2 reads the first and --skip 8 the other"},
		"titled, of words":     {"Sales\ncity,land\nRome,IT\nOslo,NO\n\nCosts\ncity,n,cur\nRome,7,EUR\n", "in line 2 or in line 7: --skip 1 or --skip 6 says how many lines are before it; if each begins a table, --skip 1 --rows 2 reads the first"},
		"two tables in a file": {"a,b\n1,2\n3,4\n\nname,n\nx,3\ny,4\n", "two tables, with headers in lines 1 and 5: --skip 0 --rows 2 reads the first and --skip 4 the other"},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := readTable(c.text, Options{})
			require.ErrorContains(t, err, c.want)
		})
	}
}

// TestFirstLinesThatAreHeaders: blank lines and missing names do not move the header down.
func TestFirstLinesThatAreHeaders(t *testing.T) {
	for name, text := range map[string]string{
		"a blank line below":    "name,city\n\nanna,Bonn\nbob,Ulm\n",
		"blank lines everwhere": "name,note\n\nanna,x\n\nbob,y\n\ncarl,5\n\ndan,7\n",
		"groups of records":     "name,note\nanna,x\nbob,y\n\ncarl,x\ndan,5\n\neve,x\n",
		"a number at the end":   "name,note\nanna,x\nbob,y\ncarl,5\ndan,7\n",
		"a late number":         "code,note\na,x\nb,y\nc,x\n\nd,new\ne,12 mm\n",
		"texts with digits":     "name,city,notes\n\nanna,Bonn,likes 5\nbob,Ulm,\ncarl,Rome,7 cats\n",
		"an unnamed index":      ",a,b\nr1,x,y\nr2,z,7\nr3,w,8\n",
		"unnamed last columns":  "a,b,,\nx,y,,\nz,5,,\n",
		"empty values":          "name,note\nanna,\nbob,x\ncarl,5\n",
		"joined files":          "name,n\nanna,x\n\nname,n\nbob,5\n",
	} {
		t.Run(name, func(t *testing.T) {
			_, found, err := readTable(text, Options{})
			require.NoError(t, err)
			require.NotContains(t, found, "header in line")
		})
	}
}

// TestDoubtAboutTheHeaderIsTold: a table of words below a blank line looks like one whose header is above it.
func TestDoubtAboutTheHeaderIsTold(t *testing.T) {
	const doubt = "line 1 is used as the header; --skip 2 takes line 3"
	_, found, err := readTable("Report,Sales\n\nName,City\nAnna,Bonn\n", Options{})
	require.NoError(t, err)
	require.Contains(t, found, doubt)
	_, found, err = readTable("name,n\n\nanna,5\n", Options{})
	require.NoError(t, err)
	require.NotContains(t, found, doubt)
}
