package importer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/keys"
)

// TestRecordsThatAreTooLong: a table with a record that no cluster accepts is refused before its first record.
// Otherwise the records above that one would be written, and those below not.
func TestRecordsThatAreTooLong(t *testing.T) {
	fits := strings.Repeat("x", keys.MaxValueLen-len(`{"id":2,"t":""}`))
	for name, c := range map[string]struct {
		text, key string
		o         Options
		want      string
		keys      int
	}{
		"a value":             {"id,t\n1,a\n2," + fits + "xxxxx\n3,b\n", "id", Options{}, "record 2: line 3: the record has 524293 bytes as a JSON object, but the value size limit is 524288", 0},
		"the longest":         {"id,t\n1,a\n2," + fits + "\n3,b\n", "id", Options{}, "", 3},
		"by its quotes":       {"id,t\n1,a\n2,a" + strings.Repeat(`"`, keys.MaxValueLen/2) + "\n", "id", Options{}, "record 2: line 3: the record has", 0},
		"as it comes":         {"id,t\n1,a\n2," + fits + "xxxxx\n3,b\n", "id", Options{Text: true}, "record 2 (line 3): the record has 524295 bytes", 1},
		"a key":               {"id,t\n1,a\n" + strings.Repeat("x", 5000) + ",b\n", "id", Options{}, `record 2 (line 3): field "id" has 5000 bytes, but the key size limit is 4096; --key 'id:100' takes the first 100`, 0},
		"a part of the field": {"id,t\n1,a\n" + strings.Repeat("x", 5000) + ",b\n", "id:100", Options{}, "", 2},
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
	_, _, err := valuesOf(t, fmt.Sprintf("{\"id\":1}\n{\"t\":%q}\n", fits+"xxxxxxxxxx"), JSON)
	require.ErrorContains(t, err, "record 2: the record has")
}
