package load

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVerdict(t *testing.T) {
	for _, test := range []struct {
		rates, base []float64
		want        string
	}{
		{[]float64{200, 250, 260}, []float64{90, 100, 199}, "2.50"},
		{[]float64{200, 250, 260}, []float64{90, 100, 200}, "tie (2.50)"},
		{[]float64{109, 109, 109}, []float64{100, 100, 100}, "tie (1.09)"},
		{[]float64{111}, []float64{100}, "1.11"},
		{[]float64{91}, []float64{100}, "tie (0.91)"},
		{[]float64{90}, []float64{100}, "0.90"},
		{[]float64{0}, []float64{100}, "0.00"},
		{[]float64{100}, []float64{0}, "-"},
		{[]float64{100}, nil, "-"},
	} {
		require.Equal(t, test.want, Verdict(test.rates, test.base), "%+v", test)
		require.Equal(t, Tie(test.rates, test.base), Tie(test.base, test.rates), "the rule favours neither side")
	}
}
