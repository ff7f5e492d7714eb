package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/files/input"
)

// firstKey returns the first record of a text, and its key.
func firstKey(t *testing.T, text, template string) (Record, string, error) {
	t.Helper()
	file, err := input.Open("-", input.Options{Stdin: strings.NewReader(text)})
	require.NoError(t, err)
	defer file.Close()
	in, err := Open(file, Options{})
	require.NoError(t, err)
	defer in.Close()
	rec, err := in.Next()
	require.NoError(t, err)
	parsed, err := ParseTemplate(template)
	require.NoError(t, err)
	key, err := NewKeyer(parsed).Key(rec)
	return rec, string(key), err
}

const nestedRecord = `{"_id": {"$oid": "65a1"}, "Item": {"pk": {"S": "user#1"}, "n": {"N": 7}, "none": null}, "tags": ["x", 2, [true]],
	"unit-price": 3, "a.b": "top", "a": {"b": "nested", "km/h": 5, "q\"]:": 6, "e": {}}, "value": {"rev": "r1"}, "c[0]": "odd"}`

func TestNestedKeys(t *testing.T) {
	for template, want := range map[string]string{
		`Item.pk.S`: "user#1", `_id["$oid"]`: "65a1", `_id.$oid`: "65a1", `_id['$oid']`: "65a1", `value["unit-price"]`: "3",
		`tags[0]`: "x", `tags[1]`: "2", `tags[2][0]`: "true", `value.Item["n"].N`: "7", `value["value"].rev`: "r1",
		`a["km/h"]/a["q\"]:"]`: "5/6", `Item.pk.S:4/_id["$oid"]:2/seq`: "user/65/0000",
		`a.b`: "top", `"a.b"`: "top", `value["a.b"]`: "top", `a["b"]`: "nested", `c[0]`: "odd",
	} {
		_, got, err := firstKey(t, nestedRecord, template)
		require.NoError(t, err, template)
		require.Equal(t, want, got, template)
	}
	_, got, err := firstKey(t, "unit-price,a.b,value.x,x\n3,4,5,6\n", `value["unit-price"]/a.b/value.x`)
	require.NoError(t, err)
	require.Equal(t, "3/4/5", got)
}

func TestNestedKeyErrors(t *testing.T) {
	const unfit = " is not a string, number or boolean and can't be part of a key"
	for template, want := range map[string]string{
		`_id`:         `field "_id"` + unfit + `; --key can name _id["$oid"]`,
		`Item.pk`:     `field "Item.pk"` + unfit + `; --key can name Item.pk.S`,
		`Item.none`:   `field "Item.none" is null and can't be part of a key`,
		`Item.sk.S`:   `no field "Item.sk.S"; --key can name Item.pk.S or Item.n.N`,
		`pk`:          `no field "pk"; --key can name Item.pk.S`,
		`value.rev`:   `no field "value.rev"; --key can name value["value"].rev`,
		`tags[3]`:     `no field "tags[3]"; --key can name tags[0]`,
		`a.e.x`:       `no field "a.e.x"`,
		`"Item.pk.S"`: `no field "Item.pk.S"`,
	} {
		_, _, err := firstKey(t, nestedRecord, template)
		require.EqualError(t, err, "record 1: "+want, template)
	}
}

// TestNestedNamesAreTemplates: each name that a proposal can have leads to its field.
func TestNestedNamesAreTemplates(t *testing.T) {
	rec, _, _ := firstKey(t, nestedRecord, "seq")
	n := 0
	for name, value := range rec.Nested() {
		_, got, err := firstKey(t, nestedRecord, name)
		require.NoError(t, err, name)
		require.Equal(t, strings.Trim(string(value), `"`), got, name)
		n++
	}
	require.Equal(t, 7, n)
}

func TestConflictOfNestedFields(t *testing.T) {
	template, err := ParseTemplate("p.dir/p.name")
	require.NoError(t, err)
	require.Equal(t, `p.dir "a/" with p.name "b" and p.dir "a" with p.name "/b"`,
		template.Conflict([]byte(`{"p":{"dir":"a/","name":"b"}}`), []byte(`{"p": { "dir": "a", "name": "/b" }}`)))
}
