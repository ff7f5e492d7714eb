package jobcmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestParseFrom(t *testing.T) {
	now := time.UnixMilli(1767225600000)
	for text, want := range map[string]string{
		"1767225500000.00003": "1767225500000.00003", "5m ago": "1767225299999.65535", "10 ago": "1767225589999.65535",
		"-5m": "1767225299999.65535", "2026-01-01T00:59:59+01:00": "1767225598999.65535",
	} {
		got, err := parseFrom(text, now)
		require.NoError(t, err)
		require.Equal(t, want, got.String(), text)
	}
}
