// Package ranges groups the packages that look after a node's ranges from outside the store: their load, splits,
// replicas, names and consistency checks.
package ranges
