package importrules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestCentralTypesDoNotGrow caps the methods of the types that every feature is tempted to extend. Each method can reach
// all of their state, so a new feature should get a type of its own, with only the dependencies that it needs.
func TestCentralTypesDoNotGrow(t *testing.T) {
	methods := map[string]map[string]int{"raftstore": countMethods(t, "raftstore"), "server": countMethods(t, "server")}
	for _, tc := range []struct {
		pkg   string
		types []string
		limit int
	}{
		{"raftstore", []string{"Store"}, 236},
		{"raftstore", []string{"Replica"}, 200},
		{"server", []string{"Node", "node"}, 139},
	} {
		count := 0
		for _, name := range tc.types {
			require.NotZero(t, methods[tc.pkg][name], "%s.%s was not found", tc.pkg, name)
			count += methods[tc.pkg][name]
		}
		if count > tc.limit {
			t.Errorf("%s.%s has %d methods, and may have %d: give the new code a type of its own", tc.pkg, tc.types[0], count, tc.limit)
		}
	}
}

// countMethods returns the number of methods of each non-generic type of a package, without those in its tests.
func countMethods(t *testing.T, pkg string) map[string]int {
	paths, err := filepath.Glob(filepath.Join("../../..", pkg, "*.go"))
	require.NoError(t, err)
	counts := make(map[string]int)
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || f.Recv == nil {
				continue
			}
			receiver := f.Recv.List[0].Type
			if pointer, ok := receiver.(*ast.StarExpr); ok {
				receiver = pointer.X
			}
			if name, ok := receiver.(*ast.Ident); ok {
				counts[name.Name]++
			}
		}
	}
	return counts
}
