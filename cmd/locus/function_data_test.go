package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestFnTestExpiry: records of "locus scan -o json" live as long as they would in the cluster.
func TestFnTestExpiry(t *testing.T) {
	t.Parallel()
	test := func(expires string) answer {
		data := dataFile(t, `{"key":"n","value":"1","timestamp":"1.1","expires":"`+expires+`"}`, `{"key":"o","value":"1","timestamp":"1.1"}`)
		return locus(t, nil, "fn", "test", guestModules+"go/counter.wasm", "5", "--data", data, "--key", "n")
	}
	a := test("2100-01-01T00:00:00Z")
	require.Contains(t, a.out, "result   6\n")
	require.Regexp(t, `wrote    n = 6, expires after \d+h`, a.out)
	a = test("2020-01-01T00:00:00Z")
	require.Contains(t, a.out, "result   5\n", "it has expired")
	require.Regexp(t, `^1 record of \S+ has already expired and is skipped\n$`, a.err)
	require.Contains(t, test("soon").err, `record 1: field "expires" is not a time`)
}
