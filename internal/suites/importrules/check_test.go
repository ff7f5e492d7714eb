package importrules

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// violation is one import that breaks a rule.
type violation struct {
	at      string // file:line
	imports string
	reason  string
}

func (v violation) String() string {
	return fmt.Sprintf("%s imports %q: %s", v.at, v.imports, v.reason)
}

// check reads the imports of all Go files in a tree. It returns those that break a rule, in the order of the files, and
// the number of files.
func check(tree fs.FS) (bad []violation, files int, err error) {
	err = fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && skipped(tree, name):
			return fs.SkipDir
		case entry.IsDir() || path.Ext(name) != ".go":
			return nil
		}
		files++
		found, err := checkFile(tree, name)
		bad = append(bad, found...)
		return err
	})
	return bad, files, err
}

// skipped says whether a folder is not part of the module: hidden folders, test data, and modules of their own.
func skipped(tree fs.FS, dir string) bool {
	if dir == "." {
		return false
	}
	base := path.Base(dir)
	if strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") || base == "testdata" || base == "vendor" {
		return true
	}
	_, err := fs.Stat(tree, path.Join(dir, "go.mod"))
	return err == nil
}

func checkFile(tree fs.FS, name string) ([]violation, error) {
	source, err := fs.ReadFile(tree, name)
	if err != nil {
		return nil, err
	}
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.ImportsOnly)
	if err != nil {
		return nil, err
	}
	var bad []violation
	for _, spec := range file.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return nil, err
		}
		if reason := forbidden(name, imported); reason != "" {
			at := fmt.Sprintf("%s:%d", name, positions.Position(spec.Pos()).Line)
			bad = append(bad, violation{at: at, imports: imported, reason: reason})
		}
	}
	return bad, nil
}

// forbidden returns why a file may not import a path, or "" if it may.
func forbidden(name, imported string) string {
	dir, test := path.Dir(name), strings.HasSuffix(name, "_test.go")
	r := componentOf(dir)
	if r == nil {
		return "the folder belongs to no component; give it a rule in internal/suites/importrules/rules.go"
	}
	if target, ok := strings.CutPrefix(imported+"/", module); ok {
		return r.forbidden(path.Clean(target), test)
	}
	for _, o := range owners {
		if below(imported, o.imports) && !below(dir, o.components) && !(o.tests && test) {
			return fmt.Sprintf("only %s may", strings.Join(o.components, ", "))
		}
	}
	for _, b := range bans {
		if !test && below(imported, b.imports) && below(dir, b.in) && !below(dir, b.except) {
			return b.because
		}
	}
	return ""
}

// forbidden returns why a file of the component may not import another folder of the module.
func (r *component) forbidden(target string, test bool) string {
	to := componentOf(target)
	switch {
	case to == nil:
		return "the imported folder belongs to no component; give it a rule in internal/suites/importrules/rules.go"
	case below(target, []string{r.path}), below(target, r.knows), test && below(target, outside()):
		return ""
	}
	return fmt.Sprintf("%s must not know %s: %s", r.path, to.path, r.because)
}

// componentOf is the layer or component of a folder, by the longest path that matches, or nil.
func componentOf(dir string) *component {
	for _, layer := range layers {
		if below(dir, []string{layer}) {
			return &component{layer, upTo(layer), "a layer imports only those below it"}
		}
	}
	var best *component
	for i := range components {
		if r := &components[i]; below(dir, []string{r.path}) && (best == nil || len(r.path) > len(best.path)) {
			best = r
		}
	}
	return best
}

// below says whether a path is one of the roots or lies below one.
func below(p string, roots []string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return p == root || strings.HasPrefix(p, root+"/") })
}
