package clustertest

import (
	"path/filepath"
	"testing"

	"github.com/locuskv/locus/internal/testutil/mutation"
)

// Break is a bug to introduce into a source file: it replaces Right by Wrong.
type Break struct{ Right, Wrong string }

// Overlay writes a file for the flag -overlay of "go build", which replaces a source file (named from the module's
// root) by one with bugs and with more text at its end. Each replaced text must occur exactly once. It is for tests of
// the checkers, which must find these bugs.
func Overlay(t testing.TB, file, more string, breaks ...Break) string {
	t.Helper()
	path := filepath.Join(moduleRoot(t), filepath.FromSlash(file))
	var edits []mutation.Edit
	for _, b := range breaks {
		edits = append(edits, mutation.Edit{File: path, Old: b.Right, New: b.Wrong})
	}
	return mutation.Overlay(t, append(edits, mutation.Edit{File: path, New: more})...)
}
