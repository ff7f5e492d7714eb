package importer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestEmptyKeyFieldsStopTheFirstRecord: a table that was looked through before has no key at all if one of its records
// has none. Otherwise the records before that one would be written.
func TestEmptyKeyFieldsStopTheFirstRecord(t *testing.T) {
	for name, c := range map[string]struct {
		text, key string
		o         Options
		want      string
		keys      int
	}{
		"empty":            {"id,v\n1,a\n,b\n", "id", Options{}, `record 2 (line 3): field "id" is empty and can't be part of a key`, 0},
		"another name":     {"Unit ID,v\n1,a\n,b\n", "v/unit id", Options{}, `record 2 (line 3): field "unit id" is empty`, 0},
		"no value":         {"id,v\n1,a\n\n2,b\nn/a,c\n", "id:3", Options{Null: []string{"n/a"}}, `record 3 (line 5): field "id" is empty`, 0},
		"left out at last": {"v,w,id\na,1,y\nb,2\n", "id", Options{}, `record 2 (line 3): field "id" is empty`, 0},
		"with its type":    {"id,v\n1,a\n,b\n", "id", Options{Types: map[string]Type{"id": Text}}, `record 2 (line 3): field "id" is empty`, 0},
		"another field":    {"id,v\n1,a\n2,\n", "id/seq", Options{}, "", 2},
		"as it comes":      {"id,v\n1,a\n,b\n", "id", Options{Text: true}, `record 2 (line 3): field "id" is empty`, 1},
	} {
		t.Run(name, func(t *testing.T) {
			keys, err := keysOfTables(t, c.key, c.o, c.text)
			require.Len(t, keys, c.keys)
			if c.want == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, c.want)
		})
	}
}

// TestEmptyKeyFieldsOfOtherFiles: files that were looked through together are refused together.
func TestEmptyKeyFieldsOfOtherFiles(t *testing.T) {
	keys, err := keysOfTables(t, "id", Options{}, "id,v\n1,a\n", "v,ID\nb,2\nc,\n")
	require.Empty(t, keys)
	require.EqualError(t, err, `not imported because of file 2: record 2 (line 3): field "id" is empty and can't be part of a key`)
	keys, err = keysOfTables(t, "id", Options{}, "id,v\n1,a\n", "v,w\nb,2\n")
	require.Empty(t, keys)
	require.EqualError(t, err, `not imported because of file 2: record 1: no field "id" (the header has "v", "w")`)
	keys, err = keysOfTables(t, "id", Options{}, "id,v\n1,a\n", "v,w\n", "")
	require.NoError(t, err, "a table without records needs no field")
	require.Equal(t, []string{"1"}, keys)
}

// TestTypesAreCheckedBefore: a value that does not fit the type that the user names is found before the first record.
func TestTypesAreCheckedBefore(t *testing.T) {
	keys, err := keysOfTables(t, "id", Options{Types: map[string]Type{"v": Number}}, "id,v\n1,5\n2,x\n")
	require.Empty(t, keys)
	require.ErrorContains(t, err, `line 3: field "v": "x" is not a number of type "number"`)
}

// keysOfTables examines all files, and then makes the keys of their records.
func keysOfTables(t *testing.T, key string, o Options, files ...string) (keys []string, err error) {
	template, err := ParseTemplate(key)
	require.NoError(t, err)
	o.Format, o.Columns = CSV, &Columns{}
	var plans []*Plan
	for i, text := range files {
		if len(files) > 1 {
			o.Name = "file " + string(rune('1'+i))
		}
		p, err := Examine(&textSource{text: text}, o)
		if err != nil {
			return nil, err
		}
		plans = append(plans, p)
	}
	k := NewKeyer(template)
	for i, p := range plans {
		r, err := p.Open(&textSource{text: files[i]})
		require.NoError(t, err)
		for {
			rec, err := r.Next()
			if rec.Value == nil {
				if err.Error() != "EOF" {
					return keys, err
				}
				break
			}
			key, err := k.Key(rec)
			if err != nil {
				return keys, err
			}
			keys = append(keys, string(key))
		}
	}
	return keys, nil
}
