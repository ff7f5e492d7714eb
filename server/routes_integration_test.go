//go:build integration

package server

import "testing"

// TestMapAboveTheLargestMessage: the routes, the driver's map and a survey each take more than 16 MiB.
func TestMapAboveTheLargestMessage(t *testing.T) { testLargeMap(t, 22, 99) }
