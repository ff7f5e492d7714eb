package operators

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRewriteSQL: expressions as users of SQL or spreadsheets write them, and what the parser gets.
func TestRewriteSQL(t *testing.T) {
	for source, want := range map[string]string{
		"a = 3":                           "a == 3",
		"a=3":                             "a==3",
		"a <> 'x = y'":                    "a != 'x = y'",
		"a == 3 AND b = 4 Or not c":       "a == 3 and b == 4 or not c",
		"NOT a = 1":                       "not( a == 1)",
		"not a IS NULL AND b = 1":         "not( a == null) and b == 1",
		"NOT a IN ('x') OR NOT(b = 1)":    "not( a in ['x']) or not(b == 1)",
		"not not a > 1 ? b : !c":          "not( not( a > 1)) ? b : !c",
		"!a == 1 && !(b == 1)":            "!(a == 1) && !(b == 1)",
		"a == not b":                      "a == not b",
		"a IN ('x', 'y') and b in (1)":    "a in ['x', 'y'] and b in [1]",
		"a NOT IN (1, 2)":                 "a not in [1, 2]",
		"a in (['x'])":                    "a in (['x'])",
		"a IS NULL or a is not null":      "a == null or a !=  null",
		"a IS NOT NULL AND b <> 2":        "a !=  null and b != 2",
		"a is true":                       "a == true",
		"IN > 3 and OR == 'x'":            "IN > 3 and OR == 'x'",
		"value.AND == 'AND'":              "value.AND == 'AND'",
		"a CONTAINS 'x'":                  "a contains 'x'",
		"a STARTSWITH `\\`":               "a startsWith `\\`",
		`a == "it's" AND b == 'a\'AND b'`: `a == "it's" and b == 'a\'AND b'`,
		"a /* b AND c = d */ == 1 // = 3": "a /* b AND c = d */ == 1 // = 3",
		"a >= 1 and b <= 2 and c != 3":    "a >= 1 and b <= 2 and c != 3",
		`a IN ("\ud83d\uDE00\u00e9")`:     `a in ["😀\u00e9"]`,
		`a = "\\ud83d\ude00"`:             `a == "\\ud83d\ude00"`,
		"a = `\\ud83d\\ude00`":            "a == `\\ud83d\\ude00`",
		"größe = 1":                       "größe == 1",
		"1e-5 = x":                        "1e-5 == x",
		"":                                "",
	} {
		got, err := rewriteSQL(source)
		require.NoError(t, err, source)
		require.Equal(t, want, string(got.text))
	}
	for source, want := range map[string]string{
		"a LIKE 'x%'":           `column 3: there is no LIKE; write a startsWith 'x'`,
		"a like '%x'":           "write a endsWith 'x'",
		"a like '%x%'":          "write a contains 'x'",
		"a not like '%x%'":      "write a not contains 'x'",
		"a like 'x'":            "write a == 'x'",
		"a not like 'x'":        "write a != 'x'",
		"a like 'x.%y_'":        "write a matches '^x[.].*y.$'",
		"a ilike 'x%'":          "write lower(a) startsWith 'x'",
		"a BETWEEN 1 AND 2":     "write a >= 1 and a <= 2",
		"a not between 1 and 2": "write not (a >= 1 and a <= 2)",
	} {
		_, err := rewriteSQL(source)
		require.ErrorContains(t, err, want)
	}
}

// TestNot: NOT negates the whole comparison behind it, as in SQL. If it negated the operand alone, NOT qty IS NULL
// would be true for every record.
func TestNot(t *testing.T) {
	for source, want := range map[string]string{
		"NOT delay IS NULL": "true", "NOT missing IS NULL": "false", "not missing == null": "false", "!missing == null": "false", "not delay is not null": "false",
		"NOT origin == 'LAS'": "false", "NOT origin IN ('JFK')": "true", "not origin in ['LAS'] or late": "true", "NOT delay > 40 AND NOT origin = 'JFK'": "true",
		"not late == true": "false", "!late == false": "true", "late and not deep.delay + 1 == 9": "true", "NOT missing = 1": "null", "not (late) == false": "true",
		"not lower(origin) contains 'x'": "true", "late ? not delay < 5 : 0": "true", "NOT 10 < delay < 20": "true", "not late": "false", "NOT(late)": "false",
	} {
		got, wrong := evaluate(t, source, Query{}, "k", someValue)
		require.Equal(t, want, got, source)
		require.False(t, wrong, source)
	}
}

// TestIs: IS and IS NOT are true or false for null too, as in SQL. With == and != instead, city IS NOT 'Rome' would
// leave out the records without a city.
func TestIs(t *testing.T) {
	got, _ := evaluate(t, "value IS NOT 3", Query{}, "k", `{"value":3}`)
	require.Equal(t, "false", got)
	got, _ = evaluate(t, "value IS NOT 3", Query{}, "k", "{}")
	require.Equal(t, "true", got, "value is the field")
	for source, want := range map[string]string{
		"missing IS NOT 'Rome'": "true", "missing IS 'Rome'": "false", "missing IS NOT TRUE": "true", "missing IS FALSE": "false", "NOT missing IS TRUE": "true",
		"late IS TRUE": "true", "late is not true": "false", "late is not false": "true", "origin IS 'LAS'": "true", "delay IS NOT 5": "true", "delay is not 33": "false",
		"missing IS none": "true", "missing IS NOT delay": "true", "missing IS NOT NULL": "false", "missing != 'Rome'": "null", "delay > 15 and missing is not 5": "true",
		"missing == 5 or missing is not 5": "true",
	} {
		got, wrong := evaluate(t, source, Query{}, "k", someValue)
		require.Equal(t, want, got, source)
		require.False(t, wrong, source)
	}
}

// TestColumnsOfErrors: the columns in errors refer to what the user typed, not to the rewritten expression.
func TestColumnsOfErrors(t *testing.T) {
	s, err := newSchema(&Query{})
	require.NoError(t, err)
	for source, want := range map[string]string{
		"a = 1 AND b = 2 AND foo(c)": "column 21: there is no function foo()",
		"a is not null and foo(c)":   "column 19: there is no function foo()",
		"a in (1, 2) and b c":        "column 19: unexpected token",
		"a = ":                       "column 3: unexpected token EOF",
	} {
		_, err := compile(source, s)
		require.ErrorContains(t, err, want)
	}
}

// TestNames: how to write fields whose names are not identifiers of the expression language.
func TestNames(t *testing.T) {
	const value = `{"unit price":1,"2nd":2,"in":3,"not":4,"and":5,"len":6,"größe":7,"unit-price":8,"km/h":9,"a.b":10,"value":11,"Delay Min":12,"null":13}`
	for source, want := range map[string]string{
		"unit price": "1", "2nd": "2", "in": "3", "not": "4", "and": "5", "len": "6", "größe": "7", "Delay Min": "12",
		`value["unit-price"]`: "8", `value["km/h"]`: "9", `value["a.b"]`: "10", "value.value": "11", "value.in": "3", `value["null"]`: "13",
	} {
		s, err := newSchema(&Query{})
		require.NoError(t, err)
		c, err := compileNamed(source, s)
		require.NoError(t, err, source)
		require.Equal(t, want, string(frameOf(s, "", value).single(c.expr).appendJSON(nil)), source)
	}
	s, err := newSchema(&Query{Key: "unit-code/seq"})
	require.NoError(t, err)
	part, err := compileNamed("unit-code", s)
	require.NoError(t, err)
	require.Equal(t, `"x"`, string(frameOf(s, "x/1", "").single(part.expr).appendJSON(nil)), "a key part whose name is not an identifier")
	for source, want := range map[string]string{
		"unit price > 3":       `; a field of that name is written value["unit price"]`,
		"2nd > 3":              `; a field of that name is written value["2nd"]`,
		"in > 3":               `; a field of that name is written value["in"]`,
		"a > 1 and unit price": `value["unit price"]`,
		"delay > ":             "unexpected token EOF",

		"Speed IAS in knots > 3":     `; a field of that name is written value["Speed IAS"], or value["Speed IAS in knots"]`,
		"unit price in (1, 2)":       `; a field of that name is written value["unit price"]`,
		"unit price in knots in (1)": `value["unit price"], or value["unit price in knots"]`,
	} {
		s, err := newSchema(&Query{})
		require.NoError(t, err)
		_, err = compile(source, s)
		require.ErrorContains(t, err, want)
	}
	for source, want := range map[string]string{ // arguments of aggregates, and groups
		"Speed IAS in knots": `column 7: unexpected token Identifier("IAS"); a field of that name is written value["Speed IAS in knots"]`,
		"Time by month":      `; a field of that name is written value["Time by month"]`,
		"Price not paid":     `; a field of that name is written value["Price not paid"]`,
		"Speed (knots)":      `; a field of that name is written value["Speed (knots)"]`,
		"Speed IAS (km/h)":   `; a field of that name is written value["Speed IAS (km/h)"]`,
		"Speed IAS in (1,2)": `; a field of that name is written value["Speed IAS"]`,
		"late and Speed IAS": `; a field of that name is written value["Speed IAS"]`,
		"foo(a)":             `lower, pow, regexp_extract, round, seconds, size, sqrt, string and upper`,
	} {
		s, err := newSchema(&Query{})
		require.NoError(t, err)
		_, err = compileNamed(source, s)
		require.ErrorContains(t, err, want)
		require.True(t, strings.HasSuffix(err.Error(), want), err)
	}
	for _, path := range [][]string{{"a"}, {"in"}, {"value"}, {"unit-price"}, {"a", "b c", "d"}, {"tags", "0"}, {"größe"}, {`"`}} {
		s, err := newSchema(&Query{})
		require.NoError(t, err)
		_, err = compile(fieldName(path), s)
		require.NoError(t, err)
		require.Equal(t, path, s.namedFields[0].path, "the suggested text compiles to the field")
	}
}

func TestNearness(t *testing.T) {
	for _, c := range []struct {
		wanted, have string
		near         bool
	}{
		{"amuont", "amount", true}, {"Unit Price", "unit_price", true}, {"unitprice", "unit-price", true}, {"dest", "destination", true},
		{"delay_min", "delay", true}, {"id", "ip", false}, {"origin", "delay", false}, {"a", "b", false}, {"", "a", false}, {"größse", "größe", true},
	} {
		require.Equal(t, c.near, nearness(c.wanted, c.have) < unrelated, c)
	}
	require.Less(t, nearness("amuont", "amount"), nearness("amuont", "amounts"))
}
