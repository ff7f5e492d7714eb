package operators

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/file"
	"github.com/expr-lang/expr/parser"

	"github.com/locuskv/locus/internal/record/columns"
)

// Limits of one expression. They bound its cost per record: every operation evaluates its operands once, and a
// regular expression examines each byte of its text at most once per instruction.
const (
	MaxSource  = 4096 // bytes of an expression
	MaxNodes   = 256  // operators, fields, constants and calls
	MaxDepth   = 32
	MaxPattern = 256 // bytes of a regular expression
	// MaxInstructions bounds the compiled size of a regular expression. Each instruction may be tried at each byte.
	// With 256 instructions a value of 512 KiB takes a second or two at worst. A pattern such as .{1000}, repeated a
	// few times, would take minutes.
	MaxInstructions = 256
)

// longList is the hint for an expression that a list has made too large.
const longList = "; split a long list, also that of a parameter, among several queries, or read rows by their keys with getMany"

// ExpressionError says what is wrong with an expression, and where.
type ExpressionError struct {
	Expression string
	Column     int // in characters, counted from 1; 0 means the whole expression
	Reason     string
}

func (e *ExpressionError) Error() string {
	text := e.Expression
	if r := []rune(text); len(r) > 80 {
		text = string(r[:80]) + "..."
	}
	if e.Column == 0 {
		return fmt.Sprintf("expression %q: %s", text, e.Reason)
	}
	return fmt.Sprintf("expression %q, column %d: %s", text, e.Column, e.Reason)
}

// compiled is a compiled expression.
type compiled struct {
	source string
	expr   expr
	types  types
	root   ast.Node

	declared  declared
	constants constants
}

// compile compiles an expression into a tree of nodes. This happens once per query and node.
func compile(source string, s *schema) (compiled, error) { return compileAs(source, s, false, nil) }

// compileNamed compiles the expression of a group, a column or an argument. If the text is not a valid expression but
// could be the name of a field, it is taken as that name, for example: unit price, 2nd, in.
func compileNamed(source string, s *schema) (compiled, error) { return compileAs(source, s, true, nil) }

// compileAs compiles an expression. If it is valid and inspect is not nil, it passes the syntax tree to inspect, which may fail.
func compileAs(source string, s *schema, named bool, inspect func(*compiler, ast.Node)) (c compiled, err error) {
	source = strings.TrimSpace(source)
	fail := func(column int, format string, args ...any) (compiled, error) {
		return compiled{}, &ExpressionError{Expression: source, Column: column, Reason: fmt.Sprintf(format, args...)}
	}
	if source == "" {
		return fail(0, "it is empty")
	}
	if len(source) > MaxSource {
		return fail(0, "it has %d bytes, more than %d"+longList, len(source), MaxSource)
	}
	defer func() {
		// The parser is third-party code and the expression is untrusted, so a panic must not reach the caller.
		if p := recover(); p != nil {
			if own, ok := p.(*ExpressionError); ok {
				if named && strings.HasSuffix(source, ")") { // Speed (knots) is no call
					own.Reason += nameOfWords(source)
				}
				err = own
				return
			}
			c, err = fail(0, "it can't be parsed")
		}
	}()
	masked := source
	if s.row != nil {
		masked = s.row.mask(source)
	}
	text, err := rewriteSQL(masked)
	if own, ok := errors.AsType[*ExpressionError](err); ok {
		return fail(own.Column, "%s", own.Reason)
	} else if err != nil {
		return compiled{}, err
	}
	k := compiler{schema: s, rewritten: text, source: source}
	root := k.nameOf(source, named)
	tree, err := parser.Parse(string(text.text))
	if root == nil && err == nil {
		root = tree.Node
	}
	if root == nil {
		if at, ok := errors.AsType[*file.Error](err); ok {
			hint := k.nameHint(at.From)
			if whole := nameOfWords(source); named && whole != "" {
				hint = whole
			}
			return fail(text.column(at.From), "%s%s", at.Message, hint)
		}
		return fail(0, "it can't be parsed")
	}
	text.restoreLarge(&root)
	if s.row != nil {
		ast.Walk(&root, unmasker{&k})
	}
	folder := text.foldDecimals(&root, !s.floats)
	s.add(usage{decimals: len(folder.folded) > 0, differs: folder.differs})
	if s.floats && folder.differs {
		s.remark("%s: its constants are computed as floats, so the last digit may differ; exact decimals need cluster version 11", source)
	}
	e, t := k.node(root)
	if inspect != nil {
		inspect(&k, root)
	}
	return compiled{source: source, expr: e, types: t, root: root, declared: s.declaredOf(e), constants: k.findConstants(root)}, nil
}

// nameOf returns the syntax node for a source text that is a plain name but not an expression. It returns nil if the
// text must be parsed.
func (k *compiler) nameOf(source string, named bool) ast.Node {
	if i, ok := k.parts[source]; ok && !isName(source) {
		return &ast.MemberNode{Node: &ast.IdentifierNode{Value: keyName}, Property: &ast.IntegerNode{Value: i}}
	}
	if !named || k.fixed || !isBareName(source) {
		return nil
	}
	if _, err := parser.Parse(string(k.text)); err == nil {
		return nil
	}
	if join, field, ok := strings.Cut(source, "."); ok && k.joinNamed(join) != nil { // a.first name
		return &ast.MemberNode{Node: &ast.IdentifierNode{Value: join}, Property: &ast.StringNode{Value: field}}
	}
	return &ast.MemberNode{Node: &ast.IdentifierNode{Value: valueName}, Property: &ast.StringNode{Value: source}}
}

// wordsOfName matches names of several words, also with a unit or an explanation behind them: Speed IAS (knots).
var wordsOfName = regexp.MustCompile(`^[\pL_][\pL\pN_.%/-]*(?: [\pL\pN_.%/-]+)*(?: \([^(),'"]*\))?$`)

// nameOfWords returns a hint on how to write the field if a whole argument that is no valid expression reads like its
// name. Words such as in and by then belong to the name, but not those that join conditions or have a list behind them.
func nameOfWords(source string) string {
	words, unit, _ := strings.Cut(source, " (")
	list := strings.Fields(words)
	joins := slices.ContainsFunc(list, func(w string) bool { return operatorWord(w) == "and" || operatorWord(w) == "or" })
	if !wordsOfName.MatchString(source) || len(list) < 2 && unit == "" || joins || operatorWord(list[0]) != "" || operatorWord(list[len(list)-1]) != "" {
		return ""
	}
	return "; a field of that name is written " + fieldName([]string{source})
}

// nameHint returns a hint on how to write the field name at which the parser failed, or "" if there is no such name.
func (k *compiler) nameHint(at int) string {
	list := tokens(k.text)
	i := slices.IndexFunc(list, func(t token) bool { return t.begin <= at && at < t.end })
	if i < 0 || list[i].kind != tokenWord && list[i].kind != tokenNumber || k.fixed || k.row != nil {
		return ""
	}
	isPart := func(i int) bool {
		return i >= 0 && i < len(list) && (list[i].kind == tokenWord || list[i].kind == tokenNumber) && !isWord(list[i].text)
	}
	begin, end := i, i+1
	for isPart(begin - 1) {
		begin--
	}
	for isPart(end) {
		end++
	}
	name := string(k.text[list[begin].begin:list[end-1].end])
	if !isBareName(name) || isName(name) && !isWord(name) {
		return ""
	}
	hint := "; a field of that name is written " + fieldName([]string{name})
	if isPart(end+1) && list[end].text == "in" { // an operator, or a part of the name
		for end++; isPart(end); {
			end++
		}
		hint += ", or " + fieldName([]string{string(k.text[list[begin].begin:list[end-1].end])})
	}
	return hint
}

// compiler compiles one syntax tree. It reports errors by a panic with an *ExpressionError, which compileAs recovers.
type compiler struct {
	*schema
	*rewritten
	source string
	nodes  int
	depth  int
	read   sources // by the nodes that were compiled

	concatenated int               // arguments of concat
	timeTests    []*ast.BinaryNode // the comparisons of declared times
}

func (k *compiler) fail(n ast.Node, format string, args ...any) {
	panic(&ExpressionError{Expression: k.source, Column: k.column(n.Location().From), Reason: fmt.Sprintf(format, args...)})
}

// types is a set of kinds, with one bit each: those that the values of an expression can have. Any expression can
// also be null.
type types uint8

const (
	tBool    types = 1 << kindBool
	tNumber  types = 1<<kindInt | 1<<kindFloat
	tText    types = 1 << kindText
	tJSON    types = 1 << kindJSON
	tScalar        = tBool | tNumber | tText
	tAny           = tScalar | tJSON
	tNothing types = 0 // only null
)

func (t types) String() string {
	var names []string
	for _, x := range []struct {
		t    types
		name string
	}{{tBool, "true or false"}, {tNumber, "a number"}, {tText, "a string"}, {tJSON, "a list"}} {
		if t&x.t != 0 {
			names = append(names, x.name)
		}
	}
	if len(names) == 0 {
		return "null"
	}
	return strings.Join(names, " or ")
}

// operand compiles an operand, which must be able to have one of the wanted types.
func (k *compiler) operand(n ast.Node, operation string, wanted types) (expr, types) {
	x, t := k.node(n)
	if f := k.jsonFieldIfMeant(n, t, wanted); f != nil {
		return f, tAny
	}
	k.want(n, operation, t, wanted)
	return x, t
}

// jsonFieldIfMeant handles the name value, which stands for the record's value as a text. If an operation can't take
// a text, the user must mean the JSON field named value, and jsonFieldIfMeant returns the node that reads it.
// Otherwise it returns nil. It does not do the same for the name key, because keys often are numbers written as text.
func (k *compiler) jsonFieldIfMeant(n ast.Node, got, wanted types) expr {
	name, ok := n.(*ast.IdentifierNode)
	if !ok || k.fixed || k.row != nil || got != tText || wanted == tNothing || wanted&tText != 0 || name.Value != valueName {
		return nil
	}
	k.ambiguous = slices.DeleteFunc(k.ambiguous, func(w ambiguousName) bool { return w.node == n })
	return k.field(n, []string{name.Value})
}

// field compiles a JSON field, and registers its name for the notes of the query.
func (k *compiler) field(n ast.Node, path []string) expr {
	column := columns.Folded(path...)
	if _, ok := k.declared[column]; !ok {
		column = columns.Path(path...)
	}
	input := k.input(column)
	if !slices.ContainsFunc(k.namedFields, func(f namedField) bool { return slices.Equal(f.path, path) }) && len(k.namedFields) < maxNamedFields {
		f := namedField{path: path, input: input, around: nameAround([]rune(k.source), k.column(n.Location().From)-1)}
		k.namedFields = append(k.namedFields, f)
	}
	return input
}

// maybeText marks a field that is compared with something that is not a constant, as in origin == JFK. Probably JFK
// was meant as a text.
func (k *compiler) maybeText(n, with ast.Node) {
	name, ok := n.(*ast.IdentifierNode)
	if _, constant := literal(with); !ok || constant {
		return
	}
	for i := range k.namedFields {
		if f := &k.namedFields[i]; len(f.path) == 1 && f.path[0] == name.Value {
			f.text = true
		}
	}
}

// siteOf returns the site of an operand that takes the given types.
func siteOf(n ast.Node, takes types) *site {
	s := &site{number: takes&tNumber != 0, text: takes&tText != 0}
	if s.operand = n.String(); len(s.operand) > maxNoteText {
		s.operand = ""
	}
	return s
}

// want fails if an operand can never have one of the wanted types.
func (k *compiler) want(n ast.Node, operation string, got, wanted types) {
	if got == tNothing || got&wanted != 0 {
		return
	}
	hint := ""
	if name, ok := n.(*ast.IdentifierNode); ok && got == tText && wanted&tNumber != 0 && !k.fixed && k.row == nil {
		hint = fmt.Sprintf("; float(%s) reads a number, and %s.%s is the field", name.Value, valueName, name.Value)
	} else if k.quotedAsName(n) {
		hint = k.written(n.(*ast.StringNode).Value)
	}
	k.fail(n, "%s takes %s, and this is %s%s", operation, wanted, got, hint)
}

func (k *compiler) node(n ast.Node) (expr, types) {
	if n == nil {
		panic(&ExpressionError{Expression: k.source, Reason: "a part of it is missing"})
	}
	k.nodes++
	if k.nodes > MaxNodes {
		k.fail(n, "the expression has more than %d parts", MaxNodes)
	}
	k.depth++
	if k.depth > MaxDepth {
		k.fail(n, "the expression is nested more than %d deep", MaxDepth)
	}
	defer func() { k.depth-- }()
	if k.row != nil {
		if e, t := k.cell(n); e != nil {
			return e, t
		}
	}
	switch n := n.(type) {
	case *ast.NilNode:
		return k.constant(null)
	case *ast.BoolNode, *ast.IntegerNode, *ast.FloatNode, *ast.ConstantNode, *ast.StringNode:
		if v, ok := literal(n); ok {
			return k.constant(v)
		}
	case *ast.IdentifierNode:
		return k.identifier(n)
	case *ast.MemberNode:
		return k.member(n)
	case *ast.SliceNode:
		return k.slice(n)
	case *ast.UnaryNode:
		return k.unary(n)
	case *ast.BinaryNode:
		return k.binary(n)
	case *ast.ConditionalNode:
		return k.conditional(n)
	case *ast.BuiltinNode:
		return k.call(n, n.Name, n.Arguments)
	case *ast.CallNode:
		if name, ok := n.Callee.(*ast.IdentifierNode); ok {
			return k.call(n, name.Value, n.Arguments)
		}
		k.fail(n, "only functions can be called")
	case *ast.ArrayNode:
		k.fail(n, "a list, except after in, can't be used here")
	}
	k.fail(n, "%s can't be used here", describe(n))
	return nil, 0
}

// describe names a syntax element that can't be where it is.
func describe(n ast.Node) string {
	switch n.(type) {
	case *ast.NilNode, *ast.BoolNode, *ast.IntegerNode, *ast.FloatNode, *ast.StringNode, *ast.ConstantNode:
		return "a constant"
	case *ast.UnaryNode, *ast.BinaryNode:
		return "the result of an operator"
	case *ast.ConditionalNode:
		return "a choice with ?"
	case *ast.BuiltinNode, *ast.CallNode:
		return "the result of a function"
	case *ast.ArrayNode:
		return "a list"
	case *ast.MapNode, *ast.PairNode:
		return "a map"
	case *ast.SliceNode:
		return "a slice"
	case *ast.PredicateNode, *ast.PointerNode:
		return "a predicate"
	case *ast.VariableDeclaratorNode:
		return "let"
	case *ast.SequenceNode:
		return "a sequence with ;"
	case *ast.ChainNode:
		return "?."
	case *ast.BytesNode:
		return "a byte string"
	}
	return "this"
}

func (k *compiler) constant(v value) (expr, types) {
	return &constantExpr{v}, types(1<<v.kind) &^ (1 << kindNull)
}

// literal returns the value of a constant.
func literal(n ast.Node) (value, bool) {
	switch n := n.(type) {
	case *ast.BoolNode:
		return boolean(n.Value), true
	case *ast.IntegerNode:
		return integer(int64(n.Value)), true
	case *ast.FloatNode:
		return number(n.Value), true
	case *ast.ConstantNode:
		l, ok := n.Value.(largeInteger)
		return l.value(), ok
	case *ast.StringNode:
		return textOf([]byte(n.Value)), true
	case *ast.UnaryNode:
		if v, ok := literal(n.Node); ok && n.Operator == "-" && v.isNumeric() {
			return negate(v), true
		}
	}
	return null, false
}

func isNull(n ast.Node) bool {
	if name, ok := n.(*ast.IdentifierNode); ok {
		return name.Value == "null"
	}
	_, ok := n.(*ast.NilNode)
	return ok
}

// Names of the record's own key and value. Neither parts of the key nor fields of a layout can have them.
//
// "value" means the whole record even if it has a field of that name, unless only the field makes sense. Otherwise
// `value contains 'error'` would change its meaning when records gain such a field.
const (
	keyName   = "key"
	valueName = "value"
)

func (k *compiler) identifier(n *ast.IdentifierNode) (expr, types) {
	if isNull(n) {
		return k.constant(null)
	}
	if k.joinNamed(n.Value) != nil {
		k.fail(n, "%s is a joined keyspace: write %s.key, or %s. and a field", n.Value, n.Value, n.Value)
	}
	k.read |= ownRecord
	if (n.Value == keyName || n.Value == valueName) && len(k.ambiguous) < MaxExpressions {
		k.ambiguous = append(k.ambiguous, ambiguousName{name: n.Value, source: k.source, node: n})
	}
	switch n.Value {
	case keyName:
		return k.input(columns.WholeKey()), tText
	case valueName:
		return k.input(columns.WholeValue()), tText
	}
	if i, ok := k.parts[n.Value]; ok {
		part := columns.KeyPart(i, k.delimiter)
		if !k.fixed && len(k.ambiguous) < MaxExpressions {
			k.ambiguous = append(k.ambiguous, ambiguousName{name: n.Value, source: k.source, node: n, part: &part})
		}
		return k.input(part), tText
	}
	if f, ok := k.layout[n.Value]; ok {
		return k.input(f.field), f.types
	}
	if k.fixed {
		k.fail(n, "%s is neither a field of the layout nor a part of the key", n.Value)
	}
	return k.field(n, []string{n.Value}), tAny
}

// maxPart bounds n in key[n]. Keys have at most 4 KiB.
const maxPart = 4096

// keyPart returns the number of the key part that a node refers to, or -1 if it does not refer to one.
func (k *compiler) keyPart(n ast.Node) int {
	switch n := n.(type) {
	case *ast.IdentifierNode:
		if i, ok := k.parts[n.Value]; ok {
			return i
		}
	case *ast.MemberNode:
		if name, ok := n.Node.(*ast.IdentifierNode); ok && name.Value == keyName {
			if i, ok := n.Property.(*ast.IntegerNode); ok {
				return i.Value
			}
		}
	}
	return -1
}

// member compiles key[2], or a JSON field within another one: a.b, a["b"], a[0], value.b.
func (k *compiler) member(n *ast.MemberNode) (expr, types) {
	if j := k.joinOf(n); j != nil {
		return k.ofPartner(j, n)
	}
	k.read |= ownRecord
	if i := k.keyPart(n); i >= 0 {
		if i > maxPart {
			k.fail(n.Property, "the part %d of a key is beyond %d", i, maxPart)
		}
		return k.input(columns.KeyPart(i, k.delimiter)), tText
	}
	path := k.path(n, 0)
	if k.fixed {
		k.fail(n, "values with a layout have no nested fields")
	}
	return k.field(n, path), tAny
}

// path returns the names that lead to a nested field, outermost first.
func (k *compiler) path(n ast.Node, depth int) []string {
	if depth > MaxDepth {
		k.fail(n, "the expression is nested more than %d deep", MaxDepth)
	}
	switch n := n.(type) {
	case *ast.IdentifierNode:
		_, part := k.parts[n.Value]
		switch {
		case n.Value == valueName:
			return nil
		case part || n.Value == keyName:
			k.fail(n, "%s has no fields; value.%s is the JSON field of that name", n.Value, n.Value)
		}
		return []string{n.Value}
	case *ast.MemberNode:
		if n.Optional || n.Method {
			k.fail(n, "methods and ?. can't be used here")
		}
		path := k.path(n.Node, depth+1)
		switch p := n.Property.(type) {
		case *ast.StringNode:
			if p.Value == "" {
				k.fail(p, "a field's name is empty")
			}
			return append(path, p.Value)
		case *ast.IntegerNode:
			if p.Value < 0 || len(path) == 0 {
				k.fail(p, "an index applies to an array and starts at 0")
			}
			return append(path, fmt.Sprint(p.Value))
		case *ast.UnaryNode:
			if _, number := p.Node.(*ast.IntegerNode); number {
				k.fail(p, "an index applies to an array and starts at 0; the last character of a string is %s[-1:]", strings.Join(path, "."))
			}
		}
		k.fail(n.Property, "a field's name or position must be constant")
	case *ast.BuiltinNode, *ast.CallNode:
		k.node(n) // fails if there is no such function
	}
	k.fail(n, "%s has no fields", describe(n))
	return nil
}

func (k *compiler) conditional(n *ast.ConditionalNode) (expr, types) {
	cond, _ := k.operand(n.Cond, "?:", tBool)
	at := siteOf(n.Cond, tBool)
	yes, t1 := k.node(n.Exp1)
	no, t2 := k.node(n.Exp2)
	return &conditionalExpr{cond: cond, yes: yes, no: no, site: at}, t1 | t2
}
