//go:build integration

// Package restoredjobs tests that triggers, windows and schedules continue after a restore as if they had never stopped,
// from a full backup or from any moment of a continuous one (rule Y8).
package restoredjobs
