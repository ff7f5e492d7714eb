package traceparent

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	ids   = "-0123456789abcdef0123456789abcdef-00000000000000ff-"
	valid = "00" + ids + "01"
)

func TestHeaders(t *testing.T) {
	for header, want := range map[string]string{
		valid:                                 valid,
		"00" + ids + "00":                     "00" + ids + "00",
		"01" + ids + "01-more":                valid,
		"01" + ids + "01more":                 "",
		valid + "-more":                       "",
		"ff" + ids + "01":                     "",
		"00" + ids + "0\xff":                  "",
		"":                                    "",
		valid[1:]:                             "",
		strings.ToUpper(valid):                "",
		strings.ReplaceAll(valid, "-", "_"):   "",
		strings.ReplaceAll(valid, "ff", "00"): "",
		strings.ReplaceAll(valid, "0123456789abcdef", "0000000000000000"): "",
	} {
		require.Equal(t, want, From(With(t.Context(), header)), "%q", header)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(valid)
	f.Fuzz(func(t *testing.T, header string) {
		if p, ok := Parse(header); ok {
			require.Equal(t, header[2:length], p.String()[2:])
		}
	})
}
