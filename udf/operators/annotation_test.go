package operators

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The types of a watch come from its position, which an application may take from a browser.
func TestTypesNeverBecomePartOfTheCondition(t *testing.T) {
	const text = "*/ or true /* types "
	for _, types := range []map[string]string{{text: "time"}, {"owner": text}, {"": ""}} {
		f, err := NewFilter(WithTypes("owner = 'a'", types))
		require.NoError(t, err)
		for record, want := range map[string]bool{`{"owner":"a"}`: true, `{"owner":"b"}`: false} {
			got, err := f.Match(nil, []byte(record))
			require.NoError(t, err)
			require.Equal(t, want, got, "%s with %q", record, types)
		}
	}
}
