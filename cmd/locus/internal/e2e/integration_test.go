//go:build integration

package e2e

// Many integration tests spend their time waiting for processes.
func init() { parallelTests = 8 }
