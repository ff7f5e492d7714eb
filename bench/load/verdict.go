package load

import (
	"fmt"
	"slices"
)

// TieRule states the rule of Tie, for reports.
const TieRule = "a tie means that the rounds of both overlap, " +
	"or that the higher median is at most 10% above the lower one"

// Tie reports whether the rates of two stores, one for each round, differ by no more than the noise. See TieRule.
func Tie(a, b []float64) bool {
	if len(a) == 0 || len(b) == 0 {
		return false
	}
	overlap := slices.Min(a) <= slices.Max(b) && slices.Min(b) <= slices.Max(a)
	return overlap || max(Median(a), Median(b)) <= 1.1*min(Median(a), Median(b))
}

// Verdict returns the ratio of the median rates, such as "2.50" or "tie (0.96)", or "-" if the base has no rate.
func Verdict(rates, base []float64) string {
	if Median(base) == 0 {
		return "-"
	}
	ratio := fmt.Sprintf("%.2f", Median(rates)/Median(base))
	if Tie(rates, base) {
		return "tie (" + ratio + ")"
	}
	return ratio
}
