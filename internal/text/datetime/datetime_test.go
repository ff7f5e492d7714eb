package datetime

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestParse(t *testing.T) {
	spellings := map[string][]string{
		"2026-01-02T00:00:00Z": {
			"2026-01-02", "2026-1-2", "2026/1/2", "2026.01.02", "20260102", "2 Jan 2026", "02-JAN-2026", "Jan 2, 2026",
			"Fri, 2 Jan 2026", "2026-01-02 UTC", "2026-01-02 12:00 AM", "2026-01-02T00", "1767312000",
		},
		"2026-01-02T15:04:00Z": {"2026-01-02t15:04z", "2026/01/02 3:04pm", "2 Jan 2026 3:04 PM +00", "202601021504"},
		"2026-01-02T15:04:05Z": {
			"2026-01-02T15:04:05Z", " 2026-01-02 15:04:05 ", "2026-01-02 15:04:05 +0000 UTC", "20260102T150405Z",
			"20260102150405", "Fri, 02 Jan 2026 15:04:05 GMT", "Friday, 02-Jan-26 15:04:05 GMT",
			"Fri Jan  2 15:04:05 2026", "2026-01-02 03:04:05 PM",
		},
		"2026-01-02T15:04:05.25Z": {"1767366245.25", "1767366245250", "1767366245250000.0", "1767366245250000000"},
		"2026-01-02T16:04:05+01:00": {
			"2026-01-02 16:04:05+01", "2026-01-02 16:04:05 +01:00", "2026-01-02T16:04:05+01:00[Europe/Paris]",
			"[02/Jan/2026:16:04:05 +0100]", "2026-01-02 16:04:05 +0100 CET m=+0.1",
		},
		"1850-01-02T00:00:00Z": {"1850-01-02", "1850.01.02"},
		"": {
			"", ".", "2026", "12340102", "46024.5", "-1767366245", "1767366245.1.2", "99999999999999999999", "10:30",
			"03/04/2026", "2026-02-30", "2026-01-02T", "2026-01-02-05", "2026-01-02 15", "2026-01-02 15-04",
			"2026-01-02 25:00", "2026-01-02 15:04:05 CST", "2026-01-02 15:04:05 and more",
		},
	}

	// The layout that a parser remembers from any earlier text must not change the result.
	var earlier []string
	for _, texts := range spellings {
		earlier = append(earlier, texts...)
	}

	for want, texts := range spellings {
		for _, text := range texts {
			for _, previous := range earlier {
				var p Parser
				p.Parse(previous)

				got := ""
				if at, ok := p.Parse(text); ok {
					got = at.Format(time.RFC3339Nano)
				}
				if !assert.Equal(t, want, got, "%q after %q", text, previous) {
					break
				}
			}
		}
	}
}
