package cron

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDialectOfAWS: without the check, a daily schedule runs every hour.
func TestDialectOfAWS(t *testing.T) {
	for expr, advice := range map[string]string{
		"0 10 * * ? *":                `write "0 10 * * *"`,
		"0/15 * * * ? *":              `write "0/15 * * * *"`,
		"0 11-23/4 ? * 2-6 *":         `write "0 11-23/4 * * MON-FRI"`,
		"TZ=Asia/Tokyo 0 8 ? * 1,7 *": `write "TZ=Asia/Tokyo 0 8 * * SUN,SAT"`,
		"0 8 ? * 2/2 *":               "use five fields",
	} {
		_, err := Parse(expr)
		require.NoError(t, err, "a stored schedule keeps running")
		require.ErrorContains(t, CheckDialect(expr), advice)
	}
	for expr, advice := range map[string]string{
		"0 18 ? * MON-FRI *": `write "0 18 * * MON-FRI"`,
		"cron(0 10 * * ? *)": `write "0 10 * * *"`,
		"0 10 * * ? 2030":    "years, L, W and #",
		"0 10 ? * 6L *":      "years, L, W and #",
		"rate(5 minutes)":    "@every",
	} {
		_, err := Parse(expr)
		require.ErrorContains(t, err, advice)
	}
	for _, expr := range []string{"0 0 10 * * ?", "0 0 10 ? * MON", "0 10 ? * MON", "0 10 * * ?", "0 10 * * * *", "@daily"} {
		require.NoError(t, CheckDialect(expr))
	}
}
