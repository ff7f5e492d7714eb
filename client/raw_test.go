package client

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

// YAML encoders skip a private field only if it is named or has this tag, and panic otherwise.
func TestEncodersSkipPrivateFields(t *testing.T) {
	for _, v := range []any{new(DB), new(Options), new(KeyspaceInfo)} {
		for f := range reflect.TypeOf(v).Elem().Fields() {
			if f.Anonymous && !f.IsExported() {
				require.Equal(t, "-", f.Tag.Get("yaml"), "%T embeds %s", v, f.Name)
			}
		}
	}
}
