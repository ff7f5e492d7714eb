//go:build integration

// Package compute tests the procedures and queries that nodes run for clients (server/internal/compute): the effects
// of a procedure, procedures in jobs, triggers and tasks, and the plans and types of queries.
package compute
