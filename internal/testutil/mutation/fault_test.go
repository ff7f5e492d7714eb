package mutation

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDetect checks that a test sees exactly the fault that it is run for, also if other faults are in the same binary.
func TestDetect(t *testing.T) {
	edit := func(before, after string) Edit { return Edit{"testdata/meter/meter.go", before, after} }
	subtract, negate := edit("+=", "-="), edit("min(", "-min(")
	cases := []struct {
		name          string
		edits         []Edit
		shared        bool
		report, error string
	}{
		{"a method", []Edit{subtract}, true, "got -3 kWh", ""},
		{"the same method", []Edit{edit("+=", "=")}, true, "got 2 kWh", ""},
		{"a function", []Edit{edit("min(", "max(")}, true, "got 10 kWh", ""},
		{"two edits that cancel out", []Edit{subtract, negate}, true, "", "did not detect"},
		{"another failure", []Edit{negate}, true, "got 7", "failed without reporting"},
		{"a constant", []Edit{negate, edit("= 10", "= 1")}, false, "got -1 kWh", ""},
		{"an unnamed receiver", []Edit{edit("kWh", "J")}, false, "got 3 J", ""},
		{"a compile error", []Edit{edit("= 10", "= ten")}, false, "", "undefined: ten"},
	}
	var faults []Fault
	for _, c := range cases {
		faults = append(faults, Fault{Edits: c.edits, Package: "testdata/meter", Test: "TestMeter", Report: c.report})
	}
	mutants := prepare(t, faults)
	shared, err := mutants[0].binary()
	require.NoError(t, err)
	for i, c := range cases {
		_, err := mutants[i].detect(t.Context())
		if c.error == "" {
			require.NoError(t, err, c.name)
		} else {
			require.ErrorContains(t, err, c.error, c.name)
		}
		binary, _ := mutants[i].binary()
		require.Equal(t, c.shared, binary == shared, c.name)
	}
}
