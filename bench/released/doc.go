// Package released has only integration tests. They take the TypeScript and Python clients and the function SDKs of
// the newest release from the repository's history, and run its own cases against the nodes of this tree.
package released
