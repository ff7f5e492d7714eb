// Package suites groups the tests that belong to no single package. The default run has features, with a short cluster
// test of each feature, and importrules. The others are the long suites, which need the build tag "integration".
package suites
