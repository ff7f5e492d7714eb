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

// newRPC matches the change that each new RPC makes to the generated interface of its service's client. Only gRPC's own
// stub is meant to implement that interface.
var newRPC = regexp.MustCompile(`^api/locuspb: (Locus|Node)Client\.\w+: added$`)

// acceptedSince returns the changes since a release that testdata/accepted.txt lists and explains.
func acceptedSince(t *testing.T, commit string) (changes []string) {
	text, err := os.ReadFile("testdata/accepted.txt")
	must(t, err)
	for line := range strings.SplitSeq(string(text), "\n") {
		if change, ok := strings.CutPrefix(line, commit+" "); ok {
			changes = append(changes, change)
		}
	}
	return changes
}

// TestReleasedAPI fails if a program that imports any package of a release would not compile with this tree. The releases
// are the headings of the changelog.
func TestReleasedAPI(t *testing.T) {
	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	must(t, err)
	releases := regexp.MustCompile(`(?m)^## ([0-9a-f]{7,})$`).FindAllSubmatch(changelog, -1)
	if len(releases) < 3 {
		t.Fatalf("the changelog has only %d releases", len(releases))
	}
	for _, heading := range releases {
		commit := string(heading[1])
		t.Run(commit, func(t *testing.T) {
			old, accepted := unpack(t, commit), acceptedSince(t, commit)
			changes := slices.Concat(
				incompatible(t, platform{"linux", "amd64"}, old, root),
				incompatible(t, platform{"wasip1", "wasm"}, filepath.Join(old, "udf/guest"), filepath.Join(root, "udf/guest")))
			for _, change := range changes {
				if !slices.Contains(accepted, change) && !newRPC.MatchString(change) {
					t.Errorf("incompatible: %s", change)
				}
			}
			for _, change := range accepted {
				if !slices.Contains(changes, change) {
					t.Errorf("accepted, but not found: %s", change)
				}
			}
		})
	}
}

// unpack returns a directory with the sources of a commit.
func unpack(t *testing.T, commit string) string {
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

// incompatible compares all importable packages below a folder of a release with those of this tree.
func incompatible(t *testing.T, p platform, oldFolder, newFolder string) (changes []string) {
	before, after := newTree(t, p), newTree(t, p)
	released, present := before.addImportable(oldFolder), after.addImportable(newFolder)
	if len(released) == 0 {
		t.Fatalf("%s has no importable package", oldFolder)
	}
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
