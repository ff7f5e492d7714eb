// Package compute groups the packages that register functions and run them on a node, as calls, procedures, queries and
// jobs.
package compute
