//go:build integration

package compat

import (
	"bytes"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
)

// lines returns the lines of a file, without comments and empty lines.
func lines(t *testing.T, path string) []string {
	text, err := os.ReadFile(path)
	must(t, err)
	return slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool { return line == "" || line[0] == '#' })
}

// TestReleasedAPI fails if a program that imports the public packages of the newest release would not compile with this
// tree, unless testdata/accepted.txt explains the change.
func TestReleasedAPI(t *testing.T) {
	old, accepted := unpack(t), lines(t, "testdata/accepted.txt")
	changes := slices.Concat(
		incompatible(t, platform{"linux", "amd64"}, old, root),
		incompatible(t, platform{"wasip1", "wasm"}, filepath.Join(old, "udf/guest"), filepath.Join(root, "udf/guest")))
	for _, change := range changes {
		if !slices.Contains(accepted, change) {
			t.Errorf("incompatible: %s", change)
		}
	}
	for _, change := range accepted {
		if !slices.Contains(changes, change) {
			t.Errorf("accepted, but not found: %s", change)
		}
	}
}

// unpack returns a directory with the sources of the newest release, whose commit is the changelog's first such heading.
func unpack(t *testing.T) string {
	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	must(t, err)
	commit := string(regexp.MustCompile(`(?m)^## ([0-9a-f]{7,})$`).FindSubmatch(changelog)[1])
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil &&
		string(output(t, exec.Command("git", "rev-parse", "--is-shallow-repository"))) == "true\n" {
		t.Skipf("this clone is shallow and does not have the commit %s", commit)
	}
	dir := t.TempDir()
	tar := exec.Command("tar", "-x", "-C", dir)
	tar.Stdin = bytes.NewReader(output(t, exec.Command("git", "-C", root, "archive", commit)))
	output(t, tar)
	return dir
}

// incompatible compares the public packages below a folder of a release with those of this tree.
func incompatible(t *testing.T, p platform, oldFolder, newFolder string) (changes []string) {
	before, after := newTree(t, p), newTree(t, p)
	released, present := before.addImportable(oldFolder), after.addImportable(newFolder)
	if len(released) == 0 {
		t.Fatalf("%s has no importable package", oldFolder)
	}
	undocumented := lines(t, "../importrules/testdata/released.txt")
	released = slices.DeleteFunc(released, func(path string) bool {
		return slices.Contains(undocumented, strings.TrimPrefix(path, module+"/"))
	})
	t.Logf("comparing %d packages for %s", len(released), p.os)
	for _, path := range released {
		messages := []string{"removed"}
		if slices.Contains(present, path) {
			messages = breaks(before.check(path), after.check(path))
			messages = append(messages, breaksBehindAliases(before.check(path), after.check(path))...)
		}
		for _, m := range messages {
			changes = append(changes, strings.TrimPrefix(path, module+"/")+": "+m)
		}
	}
	return changes
}

func breaks(before, after *types.Package) (messages []string) {
	for _, c := range apidiff.Changes(before, after).Changes {
		if !c.Compatible {
			messages = append(messages, c.Message)
		}
	}
	return messages
}

// breaksBehindAliases compares the fields and methods of the internal types that a package exports through aliases.
// apidiff compares only the names of types from other packages.
func breaksBehindAliases(before, after *types.Package) (messages []string) {
	target := func(o types.Object) *types.TypeName {
		if name, ok := o.(*types.TypeName); ok && name.Exported() {
			if named, ok := types.Unalias(name.Type()).(*types.Named); ok && named.Obj().Pkg() != nil {
				return named.Obj()
			}
		}
		return nil
	}
	for _, name := range before.Scope().Names() {
		was, is := target(before.Scope().Lookup(name)), target(after.Scope().Lookup(name))
		if was == nil || is == nil {
			continue
		}
		wasMoved := is.Pkg() != after && is.Pkg().Path() == after.Path()
		if !wasMoved && !(internal(was.Pkg().Path()) && internal(is.Pkg().Path())) {
			continue
		}
		aboutType := regexp.MustCompile(`^(\(\*)?` + was.Name() + `\b`)
		for _, m := range breaks(was.Pkg(), is.Pkg()) {
			if aboutType.MatchString(m) {
				messages = append(messages, m)
			}
		}
	}
	return messages
}
