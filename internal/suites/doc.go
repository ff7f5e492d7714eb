// Package suites groups the tests that belong to no single package. Two suites run by default: features, which has a
// short cluster test of each feature, and importrules. The others are long, and need the build tag "integration".
package suites
