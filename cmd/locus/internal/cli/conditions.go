package cli

import "strings"

// BothConditions returns the condition that two others are true, for a flag such as --where that is given again. An empty
// condition is always true.
func BothConditions(a, b string) string {
	if strings.TrimSpace(a) == "" || strings.TrimSpace(b) == "" {
		return a + b
	}
	return "(" + a + ") and (" + b + ")"
}
