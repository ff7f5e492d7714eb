package importrules

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestAliasesDocumentTheirMembers checks the comments of type aliases. For an alias of another package's type, "go doc"
// shows nothing but the name. So its comment must list the fields of the struct, or the methods of the interface, as
// they are written there.
func TestAliasesDocumentTheirMembers(t *testing.T) {
	seen := 0
	for _, dir := range []string{"client", "udf", "udf/guest"} {
		eachType(t, dir, func(f *ast.File, s *ast.TypeSpec, doc string) {
			from, name := aliased(f, s)
			if from == "" || !s.Name.IsExported() {
				return
			}
			for _, part := range parts(t, from, name) {
				seen++
				require.Contains(t, flat(doc), flat(part), "the comment of %s.%s", dir, s.Name.Name)
			}
		})
	}
	require.Greater(t, seen, 50)
}

// eachType calls f with each type that a package declares, and its comment.
func eachType(t *testing.T, dir string, f func(*ast.File, *ast.TypeSpec, string)) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments)
		require.NoError(t, err)
		for _, d := range file.Decls {
			if g, ok := d.(*ast.GenDecl); ok && g.Tok == token.TYPE {
				for _, s := range g.Specs {
					spec := s.(*ast.TypeSpec)
					f(file, spec, g.Doc.Text()+spec.Doc.Text())
				}
			}
		}
	}
}

// aliased returns the package of this module and the name there that an alias stands for, or empty strings if the type
// is no such alias.
func aliased(f *ast.File, s *ast.TypeSpec) (dir, name string) {
	of := s.Type
	switch x := of.(type) {
	case *ast.IndexExpr:
		of = x.X
	case *ast.IndexListExpr:
		of = x.X
	}
	selector, ok := of.(*ast.SelectorExpr)
	if !ok || !s.Assign.IsValid() {
		return "", ""
	}
	for _, i := range f.Imports {
		p := strings.Trim(i.Path.Value, `"`)
		if path.Base(p) == selector.X.(*ast.Ident).Name && strings.HasPrefix(p, module) {
			return strings.TrimPrefix(p, module), selector.Sel.Name
		}
	}
	return "", ""
}

// parts lists the exported fields or methods of a type, as they are written.
func parts(t *testing.T, dir, name string) (out []string) {
	t.Helper()
	eachType(t, dir, func(_ *ast.File, s *ast.TypeSpec, _ string) {
		if s.Name.Name != name {
			return
		}
		var fields *ast.FieldList
		switch x := s.Type.(type) {
		case *ast.StructType:
			fields = x.Fields
		case *ast.InterfaceType:
			fields = x.Methods
		default:
			return
		}
		for _, f := range fields.List {
			var names []string
			for _, n := range f.Names {
				if n.IsExported() {
					names = append(names, n.Name)
				}
			}
			if len(names) == 0 && len(f.Names) > 0 {
				continue
			}
			var text bytes.Buffer
			require.NoError(t, printer.Fprint(&text, token.NewFileSet(), f.Type))
			if _, method := f.Type.(*ast.FuncType); method && fields == methods(s) {
				out = append(out, names[0]+strings.TrimPrefix(text.String(), "func"))
			} else {
				out = append(out, strings.TrimSpace(strings.Join(names, ", ")+" "+text.String()))
			}
		}
	})
	return out
}

// methods lists the methods of an interface type, or nil for another type.
func methods(s *ast.TypeSpec) *ast.FieldList {
	if x, ok := s.Type.(*ast.InterfaceType); ok {
		return x.Methods
	}
	return nil
}

// flat replaces each run of white space by one space.
func flat(s string) string { return strings.Join(strings.Fields(s), " ") }
