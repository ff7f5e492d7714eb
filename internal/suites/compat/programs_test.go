//go:build integration

package compat

import (
	"errors"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// TestReleasedPrograms type-checks the examples and the external tests of the newest release with the public packages of
// this tree, as if they were a user's programs. Some of them also use internal packages or hooks for tests, which a
// user does not have. An error is therefore accepted if it also occurs with the public packages of the release itself.
func TestReleasedPrograms(t *testing.T) {
	old := unpack(t)
	linux := platform{"linux", "amd64"}
	before, after := newTree(t, linux), newTree(t, linux)
	programs, imports := before.programs(old)
	before.add(old, imports...)
	after.add(root, imports...)

	var files, publicFiles, publicPrograms int
	for _, p := range programs {
		accepted := before.errorsOf(p)
		for at, err := range after.errorsOf(p) {
			if accepted[at] == nil {
				t.Error(strings.TrimPrefix(err.Error(), old+"/"))
			}
		}
		files += len(p.GoFiles)
		if len(accepted) == 0 {
			publicPrograms++
			publicFiles += len(p.GoFiles)
		}
	}
	t.Logf("checked %d packages with %d files, of which %d packages with %d files use only public names",
		len(programs), files, publicPrograms, publicFiles)
	if publicPrograms < len(programs)/2 {
		t.Error("most packages have errors with their own release, so the comparison shows little")
	}
}

// programs returns the examples of the module in a directory and the external tests of its documented packages, and the
// public packages that they import.
func (r *tree) programs(dir string) (all []listed, imports []string) {
	undocumented := lines(r.t, "../importrules/testdata/released.txt")
	for _, p := range r.list(dir, "-tags=integration", "./...") {
		if strings.HasPrefix(p.ImportPath, module+"/examples/") && len(p.GoFiles) > 0 {
			all, imports = append(all, p), append(imports, p.Imports...)
		}
		documented := !internal(p.ImportPath) && !slices.Contains(undocumented, strings.TrimPrefix(p.ImportPath, module+"/"))
		if len(p.XTestGoFiles) > 0 && documented {
			all, imports = append(all, listed{Dir: p.Dir, GoFiles: p.XTestGoFiles}), append(imports, p.XTestImports...)
		}
	}
	if len(all) == 0 {
		r.t.Fatalf("%s has no examples or external tests", dir)
	}
	slices.Sort(imports)
	return all, slices.DeleteFunc(slices.Compact(imports), internal)
}

// errorsOf returns the type errors of a package that may import only the public packages of the tree.
func (r *tree) errorsOf(p listed) map[token.Pos]error {
	found := map[token.Pos]error{}
	config := types.Config{
		Error: func(err error) { found[err.(types.Error).Pos] = err },
		Importer: importer(func(path string) (*types.Package, error) {
			if internal(path) {
				return nil, errors.New("the package is internal")
			}
			return r.check(path), nil
		}),
	}
	_, _ = config.Check("example.com/program", positions, r.parse(p), nil) // its error is one of found
	return found
}
