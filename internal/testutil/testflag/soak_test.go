package testflag

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSoakSwitch(t *testing.T) {
	for value, enabled := range map[string]bool{"": false, "0": false, "1": true} {
		t.Setenv(soakVariable, value)
		ran := false
		t.Run(value, func(t *testing.T) {
			SoakOnly(t, "an example")
			ran = true
		})
		require.Equal(t, enabled, ran, "%q", value)
		require.Equal(t, enabled, Size(false, true), "%q", value)
	}
}
