package operators

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestNamesInQuotes: a name in double quotes, as SQL has it, is a text here. Without the checks such a condition matches
// every record or none, and such an aggregate returns the name, and nobody is told.
func TestNamesInQuotes(t *testing.T) {
	const value = `{"created at":"2025","city":"Köln","qty":5}`
	for name, c := range map[string]struct {
		q    Query
		want string
	}{
		"a condition":        {Query{Where: `"created at" > "2026"`}, `a condition needs a field, and "created at" is a string, the same for all records; a field of that name is written value["created at"]`},
		"behind":             {Query{Where: `'Köln' = "city"`}, `a field of that name is written city`},
		"is null":            {Query{Where: `"city" IS NOT NULL`}, `a field of that name is written city`},
		"a list":             {Query{Where: `"city" in ('Köln')`}, `a field of that name is written city`},
		"a function":         {Query{Where: `lower("city") = 'köln'`}, `a field of that name is written city`},
		"apostrophes":        {Query{Where: `'created at' > '2026'`}, `a field of that name is written value["created at"]`},
		"a number":           {Query{Where: `"qty" > 3`}, `and this is a string; a field of that name is written qty`},
		"as MySQL has it":    {Query{Where: "`qty` > 3"}, `and this is a string; a field of that name is written qty`},
		"arithmetic":         {Query{Where: `"qty" * 2 > 3`}, `and this is a string; a field of that name is written qty`},
		"an aggregate":       {Query{Aggregates: []string{`max("created at")`}}, `an aggregate needs a field, and "created at" is a string, the same for all records; a field of that name is written value["created at"]`},
		"a count":            {Query{Aggregates: []string{`count("city")`}}, `a field of that name is written city`},
		"a sum of truths":    {Query{Aggregates: []string{"sum(qty > 3)"}}, `and this is true or false; sum(qty > 3 ? 1 : 0) counts where it is true`},
		"distinct values":    {Query{Aggregates: []string{"sum(DISTINCT qty)"}}, "only count takes distinct"},
		"a sum":              {Query{Aggregates: []string{`sum("qty")`}}, `a field of that name is written qty`},
		"a part of the key":  {Query{Key: "shop/unit-code", Aggregates: []string{`max("unit-code")`}}, `a field of that name is written key[1]`},
		"a named part":       {Query{Key: "shop/day", Where: `"day" > "2026"`}, `a field of that name is written day`},
		"a layout":           {Query{Layout: "code:s3@0", Where: `"code" == "LAS"`}, `a field of that name is written code`},
		"none of the layout": {Query{Layout: "code:s3@0", Where: `"kind" == "LAS"`}, `"kind" is a string, the same for all records`},
	} {
		_, err := newPlan(&c.q)
		require.ErrorContains(t, err, c.want, name)
	}
	for name, c := range map[string]struct {
		q    Query
		want []string
	}{
		"a group":      {Query{GroupBy: []string{`"created at"`}}, []string{`"created at" is a string, the same for all records; a field of that name is written value["created at"]`}},
		"a condition":  {Query{Aggregates: []string{"count(qty > 9)"}}, []string{"count(qty > 9) counts where qty > 9 is false, too; sum(qty > 9 ? 1 : 0) counts where it is true"}},
		"a sum of it":  {Query{Aggregates: []string{"sum(qty > 9 ? 1 : 0)"}}, nil},
		"a number":     {Query{GroupBy: []string{"1"}}, []string{"1 is a constant, so it can't be grouped by; use a field name, not a column number"}},
		"one of two":   {Query{Where: `"city" = "Köln" and qty > 3`}, []string{`"city" = "Köln" and qty > 3: "city" is compared as a string, the same for all records; a field of that name is written city`}},
		"texts":        {Query{Where: `city == "Köln" and qty > 3`, GroupBy: []string{"city"}, Aggregates: []string{"count(1), sum(1)"}}, nil},
		"put together": {Query{Where: `"Köln" == "" or city == "Köln"`}, nil},
		"a time": {Query{Where: `value["created at"] >= '2025-01-01 13:00'`}, []string{"'2025-01-01 13:00' is compared as a string, so it must have " +
			"the form of the stored times; seconds(x) >= seconds('2025-01-01 13:00') compares times in any form"}},
		"a date":          {Query{Where: `value["created at"] >= '2024-01-01'`}, nil},
		"always":          {Query{Where: `1 == 1`}, nil},
		"always a string": {Query{Where: `'a' == 'a'`}, nil},
	} {
		c.q.Notes = true
		require.Equal(t, c.want, answerOf(t, c.q, 2, value, value).Notes, name)
	}
	require.Equal(t, []string{`"created at" is a string, the same for all records; a field of that name is written value["created at"]`},
		Remarks(&Query{Select: []string{`key, "created at", city ?? "none"`}}))
}
