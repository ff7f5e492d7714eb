package mutation

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
)

// faultVariable is the environment variable that selects a fault in a combined binary.
const faultVariable = "LOCUS_FAULT"

// combined holds many faults in one set of sources, because compiling a large package takes much longer than most of the
// tests that detect a fault. It has a copy of each function that a fault changes, and the original function calls that
// copy if faultVariable names the fault. Its keys are absolute paths.
type combined map[string]*sourceFile

// add adds the edited sources of a fault. If they can't be expressed as copies of functions, for example because a constant
// differs, it adds nothing and returns false.
func (c combined) add(t testing.TB, id int, edited map[string]string) bool {
	t.Helper()
	changed := map[*function]*function{}
	for path, source := range edited {
		if c[path] == nil {
			c[path] = parse(t, path, readFile(t, path))
		}
		before, after := c[path], parse(t, path, source)
		if len(before.functions) != len(after.functions) || before.tail != after.tail {
			return false
		}
		for i, f := range before.functions {
			g := after.functions[i]
			if f.head != g.head || f.body != g.body && !f.forwardable() {
				return false
			}
			if f.body != g.body {
				changed[f] = g
			}
		}
	}
	for f, g := range changed {
		f.addCopy(id, g.body)
	}
	return true
}

// sources returns the content of each file by its absolute path. The original code keeps its line numbers.
func (c combined) sources() map[string]string {
	out := map[string]string{}
	for path, file := range c {
		var original, copies strings.Builder
		for _, f := range file.functions {
			original.WriteString(f.head + f.calls + f.body)
			copies.WriteString(f.copies)
		}
		out[path] = original.String() + file.tail + copies.String()
		out[filepath.Join(filepath.Dir(path), "selected_fault.go")] = fmt.Sprintf(
			"package %s\n\nimport \"os\"\n\nvar selectedFault = os.Getenv(%q)\n", file.pkg, faultVariable)
	}
	return out
}

// sourceFile is a Go file, divided at the bodies of its functions.
type sourceFile struct {
	pkg       string
	functions []*function
	tail      string // the text after the last function
}

type function struct {
	decl                  *ast.FuncDecl
	head                  string // the text since the previous function, including the opening brace
	body                  string // the rest of the function
	beforeName, afterName string // the signature, including the opening brace
	calls, copies         string // the code that faults add
}

func parse(t testing.TB, path, source string) *sourceFile {
	t.Helper()
	tree, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
	check(t, err)
	text := func(from, to token.Pos) string { return source[from-tree.FileStart : to-tree.FileStart] }
	file, previous := &sourceFile{pkg: tree.Name.Name}, tree.FileStart
	for _, decl := range tree.Decls {
		if d, ok := decl.(*ast.FuncDecl); ok && d.Body != nil {
			inside := d.Body.Lbrace + 1
			file.functions = append(file.functions, &function{
				decl: d, head: text(previous, inside), body: text(inside, d.End()),
				beforeName: text(d.Pos(), d.Name.Pos()), afterName: text(d.Name.End(), inside),
			})
			previous = d.End()
		}
	}
	file.tail = text(previous, tree.FileEnd)
	return file
}

// forwardable reports whether the function can pass its receiver and all its parameters to a copy.
func (f *function) forwardable() bool {
	_, receiverNamed := arguments(f.decl.Recv)
	_, parametersNamed := arguments(f.decl.Type.Params)
	return receiverNamed && parametersNamed && f.decl.Type.TypeParams == nil
}

func (f *function) addCopy(id int, body string) {
	name := fmt.Sprintf("%sWithFault%d", f.decl.Name.Name, id)
	parameters, _ := arguments(f.decl.Type.Params)
	call := name + "(" + parameters + ")"
	if receiver, _ := arguments(f.decl.Recv); receiver != "" {
		call = receiver + "." + call
	}
	if f.decl.Type.Results.NumFields() > 0 {
		call = "return " + call
	} else {
		call += "; return"
	}
	f.calls += fmt.Sprintf(` if selectedFault == "%d" { %s };`, id, call)
	f.copies += "\n" + f.beforeName + name + f.afterName + body + "\n"
}

// arguments returns parameters as the arguments of a call. ok is false if one of them has no name.
func arguments(parameters *ast.FieldList) (list string, ok bool) {
	if parameters == nil {
		return "", true
	}
	var names []string
	var dots string
	for _, field := range parameters.List {
		for _, name := range field.Names {
			if name.Name != "_" {
				names = append(names, name.Name)
			}
		}
		if _, variadic := field.Type.(*ast.Ellipsis); variadic {
			dots = "..."
		}
	}
	return strings.Join(names, ", ") + dots, len(names) == parameters.NumFields()
}
