//go:build integration

// Package permissions tests clusters that enforce permissions: what each request needs, what errors and logs may reveal,
// and what ends when a grant or a token is revoked. Package server/internal/auth/authorize makes these decisions.
package permissions
