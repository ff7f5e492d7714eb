//go:build integration

package compat

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	module = "github.com/locuskv/locus"
	root   = "../../.."
)

// The trees share their parsed files, most of which are in the module cache. The tests therefore are not parallel.
var (
	positions = token.NewFileSet()
	parsed    = map[string]*ast.File{}
)

// moved maps an internal package to the path under which its types were first released. The package is checked under that
// path, because apidiff would report every use of a type whose package has another path.
var moved = map[string]string{
	// The public package has aliases of the types.
	"internal/ophistory":          "bench/history",
	"internal/testutil/ophistory": "bench/history",
	"internal/tables":             "table",
	"internal/structures/tables":  "table",

	// The types occur in public signatures, but programs cannot name them.
	"internal/base/child":             "internal/child",
	"internal/base/histogram":         "internal/histogram",
	"internal/base/machine":           "internal/machine",
	"internal/base/timeline":          "internal/timeline",
	"internal/base/vfs":               "internal/vfs",
	"internal/protocol/frontier":      "internal/frontier",
	"internal/protocol/share":         "internal/share",
	"internal/protocol/version":       "internal/version",
	"internal/record/columns":         "internal/columns",
	"raftstore/storesim/internal/sim": "internal/sim",
}

type platform struct{ os, arch string }

// listed is a package as "go list -json" describes it.
type listed struct {
	ImportPath, Name, Dir string
	GoFiles, XTestGoFiles []string
	Imports, XTestImports []string
	ImportMap             map[string]string
}

// tree type-checks the packages of one version of the repository for one platform.
type tree struct {
	t        *testing.T
	platform platform
	bodies   bool // whether the bodies of functions are checked
	listed   map[string]listed
	checked  map[string]*types.Package
}

func newTree(t *testing.T, p platform) *tree {
	return &tree{t: t, platform: p, listed: map[string]listed{}, checked: map[string]*types.Package{"unsafe": types.Unsafe}}
}

func output(t *testing.T, cmd *exec.Cmd) []byte {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	must(t, err, cmd, &stderr)
	return out
}

func must(t *testing.T, err error, details ...any) {
	t.Helper()
	if err != nil {
		t.Fatal(append([]any{err}, details...)...)
	}
}

// list runs "go list" in a directory.
func (r *tree) list(dir string, args ...string) (all []listed) {
	const fields = "-json=ImportPath,Name,Dir,GoFiles,XTestGoFiles,Imports,XTestImports,ImportMap"
	cmd := exec.Command("go", append([]string{"list", "-C", dir, "-buildvcs=false", fields}, args...)...)
	cmd.Env = append(os.Environ(), "GOOS="+r.platform.os, "GOARCH="+r.platform.arch, "CGO_ENABLED=0")
	for d := json.NewDecoder(bytes.NewReader(output(r.t, cmd))); d.More(); {
		var p listed
		must(r.t, d.Decode(&p))
		all = append(all, p)
	}
	return all
}

// add makes some packages of the module in a directory, and their dependencies, known to check.
func (r *tree) add(dir string, patterns ...string) {
	for _, p := range r.list(dir, append([]string{"-deps"}, patterns...)...) {
		if _, known := r.listed[p.ImportPath]; !known {
			r.listed[p.ImportPath] = p
		}
	}
}

// addImportable adds the packages below a folder of the repository that other modules can import, including those of
// nested modules. It returns their import paths.
func (r *tree) addImportable(folder string) (all []string) {
	dirs := []string{folder}
	must(r.t, fs.WalkDir(os.DirFS(folder), ".", func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() && slices.Contains([]string{".git", "internal", "node_modules", "testdata"}, e.Name()) {
			return fs.SkipDir
		}
		if strings.HasSuffix(path, "/go.mod") {
			dirs = append(dirs, filepath.Join(folder, filepath.Dir(path)))
		}
		return err
	}))
	for _, dir := range dirs {
		var paths []string
		for _, p := range r.list(dir, "-find", "./...") {
			if p.Name != "main" && len(p.GoFiles) > 0 && !internal(p.ImportPath) {
				paths = append(paths, p.ImportPath)
			}
		}
		if len(paths) > 0 {
			r.add(dir, paths...)
		}
		all = append(all, paths...)
	}
	return all
}

func internal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

type importer func(path string) (*types.Package, error)

func (f importer) Import(path string) (*types.Package, error) { return f(path) }

// check returns a package with its types. A type error in it or in a dependency fails the test.
func (r *tree) check(path string) *types.Package {
	if done := r.checked[path]; done != nil {
		return done
	}
	p := r.listed[path]
	config := types.Config{
		IgnoreFuncBodies: !r.bodies,
		Sizes:            types.SizesFor("gc", r.platform.arch),
		Importer: importer(func(path string) (*types.Package, error) {
			if vendored := p.ImportMap[path]; vendored != "" {
				path = vendored
			}
			return r.check(path), nil
		}),
	}
	releasedPath := path
	if old, ok := moved[strings.TrimPrefix(path, module+"/")]; ok {
		releasedPath = module + "/" + old
	}
	checked, err := config.Check(releasedPath, positions, r.parse(p), nil)
	must(r.t, err)
	r.checked[path] = checked
	return checked
}

func (r *tree) parse(p listed) (files []*ast.File) {
	for _, name := range p.GoFiles {
		name = filepath.Join(p.Dir, name)
		if parsed[name] == nil {
			f, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
			must(r.t, err)
			parsed[name] = f
		}
		files = append(files, parsed[name])
	}
	return files
}
