// Package units writes quantities for people, so that a command and a page say the same.
package units

import "fmt"

// Bytes writes a size in units of 1000: 1.2 MB.
func Bytes[N ~int | ~int64 | ~uint64](n N) string {
	f := float64(n)
	for _, unit := range []string{"B", "kB", "MB", "GB"} {
		if f < 999.5 {
			return significant(f, unit)
		}
		f /= 1000
	}
	return significant(f, "TB")
}

func significant(f float64, unit string) string {
	if unit == "B" || f >= 99.5 {
		return fmt.Sprintf("%.0f %s", f, unit)
	}
	return fmt.Sprintf("%.1f %s", f, unit)
}
