package client

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// TestBetween: the places are in order and spread evenly over the existing keys, although most bytes occur in no key.
func TestBetween(t *testing.T) {
	for _, c := range []struct {
		a, b     string
		distinct int // places that fall between different keys of 1,000 of this form
		key      func(i int) string
	}{
		{"orders/000000", "orders/000999", 40, func(i int) string { return fmt.Sprintf("orders/%06d", i) }},
		{"000", "999", 40, func(i int) string { return fmt.Sprintf("%03d", i) }},
		{"AAA/1", "ZZZ/9", 40, func(i int) string { return fmt.Sprintf("%c%c%c/5", 'A'+i*26/1000, 'A'+i*26*26/1000%26, 'M') }},
		{"a", "b", 0, func(i int) string { return "a" }},
	} {
		var before []byte
		seen := map[int]bool{}
		for j := 1; j < 50; j++ {
			key := between([]byte(c.a), []byte(c.b), j, 50)
			require.LessOrEqual(t, string(before), string(key))
			require.GreaterOrEqual(t, string(key), c.a)
			before = key
			i := 0
			for i < 1000 && bytes.Compare([]byte(c.key(i)), key) < 0 {
				i++
			}
			seen[i] = true
		}
		require.GreaterOrEqual(t, len(seen), c.distinct, c.a)
	}
	require.Equal(t, "D/2001", string(extendBound([]byte("D"), []byte("A/2001"))))
}

func TestDelimiterOf(t *testing.T) {
	for want, list := range map[byte][]string{'/': {"a/b:c", "a/d"}, ':': {"a:1", "b:2", "c/3"}, '|': {"a|1"}} {
		var sample [][]byte
		for _, key := range list {
			sample = append(sample, []byte(key))
		}
		require.Equal(t, string(want), string(delimiterOf(sample)))
	}
	require.Equal(t, byte('/'), delimiterOf(nil))
}

// TestDescribeByOldNodes: if nodes of an earlier version lack the function, the error says so.
func TestDescribeByOldNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ks, _ := withKeys(t)
		_, err := ks.Describe(ctx)
		var unknown *FunctionNotFoundError
		require.ErrorAs(t, err, &unknown)
		require.ErrorContains(t, err, "a node runs an earlier version, which can't describe keyspaces")
	})
}

// TestFailsWithNotes: a query is repeated without notes only after an error that a node of an earlier version may
// cause.
func TestFailsWithNotes(t *testing.T) {
	require.True(t, failsWithNotes(&FunctionError{Function: "locus.query", Message: "an accumulator can't be read"}))
	require.True(t, failsWithNotes(&ContinuationError{}))
	for _, err := range []error{nil, &InvalidArgumentError{}, &LimitError{}, context.Canceled} {
		require.False(t, failsWithNotes(err))
	}
}
