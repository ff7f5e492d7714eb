package style

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	hiddenStatement = "the condition does not read what the initial statement assigns; give that statement its own line"
	manyValues      = "three or more values are assigned at once; give each its own line"
)

func TestOneThoughtInALine(t *testing.T) {
	tree := os.DirFS("../../..")
	files := 0
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := name != "." && strings.HasPrefix(entry.Name(), ".")
		foreign := hidden || entry.Name() == "node_modules"
		if entry.IsDir() && foreign {
			return fs.SkipDir
		}
		if entry.IsDir() || path.Ext(name) != ".go" {
			return nil
		}

		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		files++
		for _, problem := range dense(t, name, string(source)) {
			t.Error(problem)
		}
		return nil
	})
	require.NoError(t, err)
	require.Greater(t, files, 1000, "the repository was read")
}

func TestDenseStatementsAreFound(t *testing.T) {
	for statement, want := range map[string]string{
		"if n, err = read(); closed {}":            hiddenStatement,
		"if n++; n > 3 {}":                         hiddenStatement,
		"if flush(); closed {}":                    hiddenStatement,
		"if s.n = 1; s.closed {}":                  hiddenStatement,
		"if n := 1; s.n > 0 {}":                    hiddenStatement,
		"if a {} else if n := 1; b {}":             hiddenStatement,
		"switch n := 1; kind { case 0: _ = n }":    hiddenStatement,
		"switch n := 1; { case closed: _ = n }":    hiddenStatement,
		"switch n := 1; v.(type) { case int: }":    hiddenStatement,
		"a, b, c := 1, 2, 3":                       manyValues,
		"a, b, c = b, a, 0":                        manyValues,
		"for a, b, c := 1, 2, 3; ; {}":             manyValues,
		"const a, b, c = 1, 2, 3":                  manyValues,
		"if err := f(); err != nil {}":             "",
		"if s.n = f(); s.n.ok() {}":                "",
		"if _, ok := m[k]; closed || ok {}":        "",
		"switch n := f(); { case a: case n > 0: }": "",
		"switch v := f(); x := v.(type) {}":        "",
		"a, b = 1, 2":                              "",
		"a, b, c = f()":                            "",
		"a, b, c = b, c, a":                        "",
	} {
		found := dense(t, "x.go", "package x\nfunc _() {\n"+statement+"\n}")
		if want == "" {
			require.Empty(t, found, statement)
		} else {
			require.Equal(t, []string{"x.go:3: " + want}, found, statement)
		}
	}
}

// dense returns a message for each dense statement of a file.
func dense(t *testing.T, name, source string) (problems []string) {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.ParseComments|parser.SkipObjectResolution)
	require.NoError(t, err)
	if ast.IsGenerated(file) {
		return nil
	}
	for node := range ast.Preorder(file) {
		if problem := problemOf(node); problem != "" {
			problems = append(problems, fmt.Sprintf("%s:%d: %s", name, positions.Position(node.Pos()).Line, problem))
		}
	}
	return problems
}

// problemOf returns why a node is dense, or "" if it is not.
func problemOf(node ast.Node) string {
	switch n := node.(type) {
	case *ast.IfStmt:
		return checkInitial(n.Init, n.Cond)
	case *ast.TypeSwitchStmt:
		return checkInitial(n.Init, n.Assign)
	case *ast.SwitchStmt:
		return checkInitial(n.Init, conditionsOf(n)...)
	case *ast.AssignStmt:
		exchanges := slices.Equal(sortedText(n.Lhs), sortedText(n.Rhs))
		if len(n.Rhs) >= 3 && !exchanges {
			return manyValues
		}
	case *ast.ValueSpec:
		if len(n.Values) >= 3 {
			return manyValues
		}
	}
	return ""
}

// checkInitial returns hiddenStatement if there is an initial statement, and no condition reads what it assigns.
func checkInitial(initial ast.Stmt, conditions ...ast.Node) string {
	if initial == nil {
		return ""
	}
	if assignment, ok := initial.(*ast.AssignStmt); ok {
		targets := sortedText(assignment.Lhs)
		if slices.ContainsFunc(conditions, func(c ast.Node) bool { return reads(c, targets) }) {
			return ""
		}
	}
	return hiddenStatement
}

func conditionsOf(s *ast.SwitchStmt) (conditions []ast.Node) {
	if s.Tag != nil {
		conditions = append(conditions, s.Tag)
	}
	for _, clause := range s.Body.List {
		for _, value := range clause.(*ast.CaseClause).List {
			conditions = append(conditions, value)
		}
	}
	return conditions
}

// reads reports whether a condition contains an expression whose text is one of the targets.
func reads(condition ast.Node, targets []string) (found bool) {
	ast.Inspect(condition, func(node ast.Node) bool {
		if e, ok := node.(ast.Expr); ok && slices.Contains(targets, types.ExprString(e)) {
			found = true
		}
		// The name of a field is not a variable, so only the left side of a selector is searched.
		if selector, ok := node.(*ast.SelectorExpr); ok {
			found = found || reads(selector.X, targets)
			return false
		}
		return true
	})
	return found
}

func sortedText(expressions []ast.Expr) (texts []string) {
	for _, e := range expressions {
		texts = append(texts, types.ExprString(e))
	}
	slices.Sort(texts)
	return texts
}
