// Package apps tests apps on clusters: their deploys, tables, queues, calls and permissions. The tests need the build
// tag "integration", and share fixture_test.go.
package apps
