package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestObjectsThatHoldRecords: a file of one object whose fields seem to be the records gets a hint, and stays one
// record.
func TestObjectsThatHoldRecords(t *testing.T) {
	byName := "one record, whose fields are objects; to import each of them: jq -c 'to_entries[] | {key} + .value' FILE | locus import -"
	byColumn := "one record, whose fields are columns, as pandas writes them: df.to_json(orient='records') writes records; to import those of this file: " +
		"jq -c '(.[keys_unsorted[0]] | keys_unsorted[]) as $i | map_values(.[$i])' FILE | locus import -"
	for name, c := range map[string]struct{ in, objects, want string }{
		"columns of pandas":   {`{"a":{"0":1,"1":2},"b":{"0":"x","1":"y"}}`, "", byColumn},
		"one of them":         {`{"a":{"0":1,"1":2}}`, "", byColumn},
		"of days":             {`{"a":{"1704067200000":1},"b":{"1704067200000":"x"}}`, "", byColumn},
		"split by pandas":     {`{"columns":["a","b"],"index":[0,1],"data":[[1,"x"],[2,"y"]]}`, "", "one record, whose field \"data\" has rows, as pandas writes them: df.to_json(orient='records') writes records; to import those of this file: jq -c '.columns as $c | .data[] | with_entries(.key |= $c[.])' FILE | locus import -"},
		"months of years":     {`{"2023":{"1":5},"2024":{"1":7}}`, "", byName},
		"objects by name":     {`{"DE":{"n":1},"FR":{"n":2}}`, "", byName},
		"over several lines":  {"{\n \"DE\": {\"n\": 1},\n \"FR\": {\"n\": 2}\n}\n", "", byName},
		"two arrays":          {`{"nodes":[{"id":1}],"links":[{"a":1}]}`, "nodes", `one record, whose fields "nodes" and "links" have objects; to import those of the first: jq -c '.["nodes"][]' FILE | locus import -`},
		"many arrays":         {`{"v":1,"d":[{"a":1}],"c":[{"a":1}],"b":[{"a":1}],"a":[{"a":1}]}`, "d", `one record, whose fields "d", "c" and 2 more have objects; to import those of the first: jq -c '.["d"][]'`},
		"one array":           {`{"total":2,"data":[{"id":1}]}`, "data", `whose field "data" has objects; to import these: jq -c '.["data"][]' FILE`},
		"a record":            {`{"name":"a","place":{"x":1},"size":{"y":2}}`, "", ""},
		"one object in it":    {`{"user":{"id":1}}`, "", ""},
		"several records":     {`{"a":{"x":1},"b":{"x":1}}` + "\n" + `{"a":{"x":1},"b":{"x":1}}`, "", ""},
		"several with arrays": {`{"a":[{"x":1}],"b":[{"x":1}]}` + "\n" + `{"a":[{"x":1}],"b":[{"x":1}]}`, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			values, found, err := valuesOf(t, c.in, Auto)
			require.NoError(t, err)
			require.NotEmpty(t, values)
			require.Equal(t, c.objects, found.Objects)
			if c.want == "" {
				require.Empty(t, found.Remarks)
				return
			}
			require.Len(t, values, 1)
			require.Contains(t, found.String(), c.want)
		})
	}
	_, _, err := readAll(t, `{"DE":{"n":1},"FR":{"n":2}}`, JSON, "n")
	require.EqualError(t, err, `record 1: no field "n"; the file is `+byName, "the key is probably meant for the objects in the record")
}

// TestLongObjectsThatHoldRecords: the hint is the same if the object is too long to be a record.
func TestLongObjectsThatHoldRecords(t *testing.T) {
	feature := `{"type":"Feature","properties":{"name":"x"}}`
	for _, times := range []int{12_000, 30_000, 130_000} { // beyond a value, a line, and an object over several lines
		features := "[" + strings.Repeat(feature+",", times) + feature + "]"
		for name, c := range map[string]struct{ in, want string }{
			"GeoJSON":       {`{"type":"FeatureCollection","features":` + features + "}\n", `the file is one record, whose field "features" has objects; to import these: jq -c '.["features"][]' FILE`},
			"in lines":      {"{\n \"type\": \"FeatureCollection\",\n \"features\" : [\n" + strings.Trim(features, "[]") + "]\n}\n", `the file is one record, whose field "features" has objects`},
			"objects above": {`{"crs":{"a":1},"features":` + features + "}\n", `the file is one record, whose field "features" has objects`},
			"by name":       {`{"a":{"x":1},"b":{"list":` + features + `},"c":{"x":1}}`, "the file is one record, whose fields are objects; to import each of them"},
		} {
			r, err := Open(&textSource{text: c.in}, Options{})
			require.NoError(t, err)
			if name != "by name" {
				require.Equal(t, "features", r.Found().Objects, name)
			}
			_, err = r.Next()
			require.ErrorContains(t, err, c.want, "%s, %d", name, times)
			require.NotContains(t, err.Error(), ".FIELD", name)
		}
	}
	for _, text := range []string{`{"name":"x","text":"`, `{"name":"x","list":[1,`, `{"a":{"b":"`} {
		r, err := Open(&textSource{text: text + strings.Repeat("1", maxObject+maxLine)}, Options{})
		require.NoError(t, err)
		_, err = r.Next()
		require.ErrorContains(t, err, "longer than")
		require.NotContains(t, err.Error(), "the file is")
	}
}
