package operators

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/expr-lang/expr/ast"
)

// SQL puts the names of columns in double quotes, but here double quotes mean a text. So "created at" > "2026" is a
// valid expression, but reads no field and has the same value for all records. If that makes no sense, the query is
// refused (refuseConstant). If it may be intended, as a label or in a generated condition, the answer has a remark.
// Both messages say how to write the field.

// constants describes what an expression computes without reading the record.
type constants struct {
	whole bool     // the whole expression reads nothing of the record
	name  string   // a text of the expression that may be meant as the name of a field; empty: there is none
	tests []string // texts of that kind in comparisons that read nothing of the record
	times []string // texts with a date and a time of day that a field is compared with
}

// dateAndTime matches a time. Such strings compare as their times do only if they have the same form.
var dateAndTime = regexp.MustCompile(`^\d{4}-\d\d-\d\d[ T]\d\d:\d\d`)

// findConstants examines a compiled expression.
func (k *compiler) findConstants(root ast.Node) (c constants) {
	whole := &reads{}
	ast.Walk(&root, whole)
	if c.whole = !whole.record; c.whole {
		c.name = k.nameAmong(whole.texts)
	}
	for _, test := range whole.tests {
		for _, side := range []ast.Node{test.Left, test.Right} {
			if text, ok := side.(*ast.StringNode); ok && dateAndTime.MatchString(text.Value) && !slices.Contains(k.timeTests, test) {
				c.times = append(c.times, text.Value)
			}
		}
		part, node := &reads{}, ast.Node(test)
		ast.Walk(&node, part)
		if part.record || sameOrEmpty(test) {
			continue
		}
		if name := k.nameAmong(part.texts); name != "" && !slices.Contains(c.tests, name) {
			c.tests = append(c.tests, name)
		}
	}
	return c
}

// reads is a visitor that finds what an expression reads and compares.
type reads struct {
	record bool
	texts  []*ast.StringNode
	tests  []*ast.BinaryNode
}

func (r *reads) Visit(n *ast.Node) {
	switch n := (*n).(type) {
	case *ast.IdentifierNode:
		r.record = r.record || !isNull(n)
	case *ast.StringNode:
		r.texts = append(r.texts, n)
	case *ast.BinaryNode:
		if slices.Contains(comparisons, n.Operator) {
			r.tests = append(r.tests, n)
		}
	}
}

// sameOrEmpty reports whether a test compares a text with itself or with the empty text. Programs that put conditions
// together write that: "" == "" or city == "".
func sameOrEmpty(n *ast.BinaryNode) bool {
	a, ok1 := n.Left.(*ast.StringNode)
	b, ok2 := n.Right.(*ast.StringNode)
	return ok1 && ok2 && (a.Value == b.Value || a.Value == "" || b.Value == "")
}

// nameAmong returns the text that is most likely meant as a name: the first one in quotes that SQL has for names, or
// else the first. Texts without a letter are no names.
func (k *compiler) nameAmong(texts []*ast.StringNode) string {
	name := ""
	for _, n := range texts {
		switch {
		case !strings.ContainsFunc(n.Value, unicode.IsLetter):
		case k.quotedAsName(n):
			return n.Value
		case name == "":
			name = n.Value
		}
	}
	return name
}

// quotedAsName reports whether a node is a text in the quotes that SQL has for names: "city", or `city` in MySQL.
func (k *compiler) quotedAsName(n ast.Node) bool {
	text, ok := n.(*ast.StringNode)
	at := n.Location().From
	return ok && text.Value != "" && at >= 0 && at < len(k.text) && (k.text[at] == '"' || k.text[at] == '`')
}

// written returns the end of a message, which says how to write the field, or the part of the key, that has this name.
func (s *schema) written(name string) string {
	form := fieldName([]string{name})
	if i, ok := s.parts[name]; ok {
		form = name
		if !isName(name) {
			form = fmt.Sprintf("%s[%d]", keyName, i)
		}
	} else if _, ok := s.layout[name]; s.fixed && !ok {
		return ""
	}
	return "; a field of that name is written " + form
}

// refuseConstant returns an error if an expression reads nothing of the record, but has a text that may be meant as a
// name.
func (s *schema) refuseConstant(c *compiled, needs string) error {
	if !c.constants.whole || c.constants.name == "" {
		return nil
	}
	return &ExpressionError{
		Expression: c.source,
		Reason:     fmt.Sprintf("%s, and %q is a string, the same for all records%s", needs, c.constants.name, s.written(c.constants.name)),
	}
}

// remarkTests adds a remark for each comparison that reads nothing of the record, and for one with a time.
func (s *schema) remarkTests(c *compiled) {
	if times := c.constants.times; len(times) > 0 {
		s.remark("'%s' is compared as a string, so it must have the form of the stored times; seconds(x) >= seconds('%[1]s') compares "+
			"times in any form", times[0])
	}
	for _, name := range c.constants.tests {
		s.remark("%s: %q is compared as a string, the same for all records%s", c.source, name, s.written(name))
	}
}

// remarkColumn adds a remark if a group or a column of a projection is the same for all records.
func (s *schema) remarkColumn(c *compiled, group bool) {
	switch {
	case !c.constants.whole:
		s.remarkTests(c)
	case c.constants.name != "":
		s.remark("%s is a string, the same for all records%s", c.source, s.written(c.constants.name))
	case group:
		s.remark("%s is a constant, so it can't be grouped by; use a field name, not a column number", c.source)
	}
}

func (s *schema) remark(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.remarks, text) {
		s.remarks = append(s.remarks, text)
	}
}

// Remarks returns hints about texts in a projection that may be meant as names of fields. Its rows don't contain them.
func Remarks(q *Query) []string {
	exact := *q
	exact.ExactDecimals = true
	p, err := newProjection(&exact)
	if err != nil {
		return nil // the nodes return the error
	}
	return p.remarks
}
