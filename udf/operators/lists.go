package operators

import (
	"fmt"
	"unsafe"

	"github.com/expr-lang/expr/ast"
	"github.com/tidwall/gjson"

	"github.com/locuskv/locus/internal/record/columns"
)

// inField compiles x in tags, where tags is a list in the JSON value. As with a list of constants, it is a mismatch and
// not just false if the list has items, but none of the type of x.
func (k *compiler) inField(n *ast.BinaryNode, x expr) (expr, types) {
	list, t := k.node(n.Right)
	if f := k.jsonFieldIfMeant(n.Right, t, tJSON); f != nil {
		list, t = f, tAny
	}
	if t&tJSON == 0 {
		k.fail(n.Right, "in takes a list: of constants, as in origin in ['JFK', 'LAX'], or a field that is a list")
	}
	k.maybeText(n.Left, n.Right)
	item := siteOf(n.Left, tScalar)
	noList := notList
	others := &site{is: "the items of the list have a different type"}
	if name := siteOf(n.Right, tJSON).operand; name != "" && item.operand != "" {
		noList = &site{is: name + " is not a list"}
		others.is = fmt.Sprintf("the items of %s have a different type than %s", name, item.operand)
	}
	d := k.declaredOf(x)
	if d == "integer" { // integers are compared exactly
		d = ""
	}
	return &operation{a: k.sortKeys(d, x), b: list, of: func(r *evalState, v, l value) value {
		switch {
		case v.kind == kindNull || l.kind == kindNull:
			return null
		case v.kind == kindJSON:
			return r.mismatch(v, item)
		case !l.isList():
			return r.mismatch(l, noList)
		}
		found, other := l.search(r, d, v)
		if other.kind != kindNull {
			return r.mismatch(other, others)
		}
		return boolean(found)
	}}, tBool
}

func (v value) isList() bool { return v.kind == kindJSON && len(v.text) > 0 && v.text[0] == '[' }

// search looks for an item with a sort key. If the list has items, but none of its kind, it returns one of them as
// other. REQUIRES: isList.
func (v value) search(r *evalState, t declared, item value) (found bool, other value) {
	same := false
	v.items().ForEach(func(_, f gjson.Result) bool {
		if t == "" && f.Type == gjson.Number && item.isNumeric() && f.Num != item.float() {
			same = true // equal numbers have equal floats, so there is no need to parse it exactly
			return true
		}
		switch w := t.sortKey(r, itemValue(f)); {
		case w.kind == kindNull:
		case w.kind.class() != item.kind.class():
			if other.kind == kindNull {
				other = w
			}
		default:
			same = true
			found = compareValues(w, item) == 0
		}
		return !found
	})
	if same {
		other = null
	}
	return found, other
}

// size counts the items of a list.
func size(r *evalState, v value) value {
	if !v.isList() {
		return r.mismatch(v, notList)
	}
	n := int64(0)
	v.items().ForEach(func(_, _ gjson.Result) bool {
		n++
		return true
	})
	return integer(n)
}

func (v value) items() gjson.Result {
	return gjson.Result{Type: gjson.JSON, Raw: stringOf(v.text)}
}

// itemValue converts an item of a list. A damaged item is null, and not a mismatch.
func itemValue(f gjson.Result) value {
	if f.Type == gjson.String {
		return textOf(unsafe.Slice(unsafe.StringData(f.Str), len(f.Str)))
	}
	v := columns.Parse(unsafe.Slice(unsafe.StringData(f.Raw), len(f.Raw)))
	return fieldValue(&v)
}
