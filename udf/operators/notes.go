package operators

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/expr-lang/expr/ast"
	"github.com/tidwall/gjson"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// Bounds on the notes of a query.
const (
	maxNamedFields = 256 // number of named fields that are searched for
	maxNoteText    = 160 // length of a name or an example, in bytes
	noteBatches    = 16  // batches that are searched for fields named key or value
	noteRecords    = 4   // records per batch whose field names are compared with missing ones
	noteTimes      = 16  // values per block and field whose forms are compared, if they are times
	noteNames      = 256 // field names per record
	noteDepth      = 3   // levels of nested objects
)

// namedField is a JSON field that a query names.
type namedField struct {
	path   []string
	input  fieldExpr
	around string // the text around it up to the next spaces, for example unit-price for unit
	text   bool   // it may have been meant as a text, as JFK in origin == JFK

	compared bool // it is compared, sorted or grouped, and has no declared type
}

// ambiguousName is a use of a name that means something of the record, but may also be the name of a JSON field: key,
// value, or the name of a part of the key.
type ambiguousName struct {
	name, source string
	node         ast.Node
	part         *columns.Field // the part of the key; nil: the name is key or value
}

// clashes reports whether a record has a field of the name that differs from what the name means. A part of the key
// may be the beginning of the field.
func (w *ambiguousName) clashes(r *packed.Reader) bool {
	f := gjson.GetBytes(r.Value(), gjson.Escape(w.name))
	switch {
	case !f.Exists():
		return false
	case w.part != nil:
		part := w.part.OfKey(r.Key())
		return f.Type != gjson.Null && !f.IsObject() && !f.IsArray() && !strings.HasPrefix(f.String(), string(part))
	}
	return w.name != keyName || f.String() != string(r.Key())
}

func (w *ambiguousName) note() string {
	if w.part != nil {
		return fmt.Sprintf("%s: %s is a part of the key, and in some records differs from their field %s.%s: "+
			"a part that contains the delimiter shifts the later parts", w.source, w.name, valueName, w.name)
	}
	return fmt.Sprintf("%s: %s is the record's %s as a string; its field %s is %s.%s", w.source, w.name, w.name, w.name, valueName, w.name)
}

// notes collect hints about mistakes in a query: fields that no record has, and examples of values with the wrong
// type. An accumulator has notes if the query asks for them (api.Query.Notes).
//
// Whether a field exists is exact, because its column tells. The most similar existing name is found in a sample: a few
// records of each block.
type notes struct {
	plan    *plan
	partial bool       // part of the data was processed by a node of an earlier version, which collects no notes
	missing int        // number of named fields that have not been found
	sampled int        // number of batches that findClashes has examined
	found   []bool     // for each of plan.namedFields: a record has it
	forms   []timeForm // for each of plan.namedFields; 0 unless it is found
	nearest []nearest  // for each of plan.namedFields: the most similar existing name
	clashes []bool     // for each of plan.ambiguous: records have a field with this name
	reasons []string   // for each of plan.expressions: why the first skipped value was skipped
}

// nearest is the existing name that is most similar to a missing one, as it is written in an expression.
type nearest struct {
	rank int
	name string
}

func newNotes(p *plan) *notes {
	n := &notes{plan: p, missing: len(p.namedFields), forms: make([]timeForm, len(p.namedFields))}
	n.found, n.nearest = make([]bool, len(p.namedFields)), make([]nearest, len(p.namedFields))
	n.clashes, n.reasons = make([]bool, len(p.ambiguous)), make([]string, p.expressionCount())
	for i := range n.nearest {
		n.nearest[i].rank = unrelated
	}
	return n
}

// observe examines a chunk for the fields that have not been found yet.
func (n *notes) observe(f *frame) {
	if len(n.clashes) > 0 && f.from == 0 && n.sampled < noteBatches {
		n.sampled++
		n.findClashes(f.sample())
	}
	for i := 0; i < len(n.found) && n.missing > 0; i++ {
		if !n.found[i] && f.has(int(n.plan.namedFields[i].input)) {
			n.found[i] = true
			n.missing--
		}
	}
	for i := range n.forms {
		if n.found[i] && f.rounds(int(n.plan.namedFields[i].input)) {
			n.forms[i].add(roundedNumbers)
		}
	}
	if f.from == 0 {
		n.sampleTimes(f)
	}
	if n.missing == 0 || f.from > 0 {
		return
	}
	r := packed.NewReader(f.sample())
	for i := 0; i < noteRecords && r.Next(); i++ {
		w := walk{notes: n}
		w.object(gjson.ParseBytes(r.Value()), nil)
	}
}

// findClashes checks whether records have fields with the plan's ambiguous names. It examines only a few records,
// because the result is just a hint.
func (n *notes) findClashes(batch []byte) {
	r := packed.NewReader(batch)
	for i := 0; i < noteRecords && r.Next(); i++ {
		if len(r.Value()) == 0 || r.Value()[0] != '{' {
			continue
		}
		for j := range n.clashes {
			n.clashes[j] = n.clashes[j] || n.plan.ambiguous[j].clashes(&r)
		}
	}
}

// name returns the field's name as users know it.
func (f *namedField) name() string {
	if len(f.path) == 1 {
		return f.path[0]
	}
	return fieldName(f.path)
}

// walk compares the field names of one record with the missing ones.
type walk struct {
	*notes
	names int
}

func (w *walk) object(object gjson.Result, path []string) {
	if !object.IsObject() || len(path) >= noteDepth {
		return
	}
	object.ForEach(func(name, value gjson.Result) bool {
		w.names++
		if w.names > noteNames {
			return false
		}
		at := append(path[:len(path):len(path)], name.String())
		for i := range w.found {
			f := &w.plan.namedFields[i]
			if !w.found[i] {
				w.nearest[i].offer(f.nearness(at), at)
			}
		}
		w.object(value, at)
		return true
	})
}

func (n *nearest) offer(rank int, path []string) {
	if rank > n.rank || rank >= unrelated {
		return
	}
	// Among equally similar names the alphabetically first one wins, so that the result does not depend on how the
	// data is split.
	if name := fieldName(path); len(name) <= maxNoteText && (rank < n.rank || name < n.name) {
		n.rank, n.name = rank, name
	}
}

// nearness ranks how similar an existing field is to this one. 0 is the best rank.
func (f *namedField) nearness(have []string) int {
	if len(have) == 1 && have[0] == f.around {
		return 0
	}
	joined := foldedName(strings.Join(have, ""))
	if joined != "" && (joined == foldedName(f.around) || joined == foldedName(strings.Join(f.path, ""))) {
		return 1
	}
	if len(have) != len(f.path) {
		if have[len(have)-1] == f.path[len(f.path)-1] {
			return unrelated / 4 // the same name elsewhere
		}
		return unrelated
	}
	rank := 0
	for i := range have {
		if have[i] != f.path[i] {
			if rank > 0 {
				return unrelated
			}
			rank = 1 + nearness(f.path[i], have[i])
		}
	}
	return rank
}

// merge adds the notes of another part.
func (n *notes) merge(o *notes) {
	n.partial = n.partial || o.partial
	n.missing = 0
	for i := range n.found {
		n.forms[i].add(o.forms[i])
		if n.found[i] = n.found[i] || o.found[i]; !n.found[i] {
			n.missing++
		}
		if a, b := &n.nearest[i], o.nearest[i]; b.rank < a.rank || b.rank == a.rank && b.name < a.name {
			*a = b
		}
	}
	for i := range n.clashes {
		n.clashes[i] = n.clashes[i] || o.clashes[i]
	}
	for i, reason := range o.reasons {
		if n.reasons[i] == "" {
			n.reasons[i] = reason
		}
	}
}

func (n *notes) append(dst []byte) []byte {
	dst = append(dst, asByte(n.partial))
	for i, found := range n.found {
		dst = append(dst, asByte(found)|byte(n.forms[i])<<1) // earlier releases take any byte but 0 for found
		if !found {
			dst = wire.AppendBytes(append(dst, byte(n.nearest[i].rank)), n.nearest[i].name)
		}
	}
	for _, clash := range n.clashes {
		dst = append(dst, asByte(clash))
	}
	for _, reason := range n.reasons {
		dst = wire.AppendBytes(dst, reason)
	}
	return dst
}

func (n *notes) read(d *decoder) {
	n.partial = d.Byte() != 0
	for i := range n.found {
		b := d.Byte()
		if n.found[i], n.forms[i] = b != 0, timeForm(b>>1); !n.found[i] {
			n.nearest[i] = nearest{rank: int(d.Byte()), name: string(d.Bytes())}
		}
	}
	for i := range n.clashes {
		n.clashes[i] = d.Byte() != 0
	}
	for i := range n.reasons {
		n.reasons[i] = string(d.Bytes())
	}
}

func asByte(b bool) byte {
	if b {
		return 1
	}
	return 0
}

// addTo adds the notes to the answer of the query.
func (n *notes) addTo(out *api.QueryResult) {
	out.Notes = append(out.Notes, n.plan.remarks...)
	for i, found := range n.found {
		if n.forms[i] == severalForms {
			out.Notes = append(out.Notes, fmt.Sprintf("%s has times in different forms or zones, which are compared as strings; "+
				"seconds(%[1]s) compares them as times", fieldName(n.plan.namedFields[i].path)))
		}
		if n.forms[i] == roundedNumbers {
			out.Notes = append(out.Notes, n.plan.namedFields[i].name()+" has fractions that the query rounds to 17 digits; gets and scans return all digits")
		}
		if !found && !n.partial && out.Records > 0 {
			f := &n.plan.namedFields[i]
			out.Missing = append(out.Missing, api.QueryMissing{Field: f.name(), Nearest: n.suggestion(i)})
			if strings.HasPrefix(f.name(), "$") {
				out.Missing[len(out.Missing)-1].Nearest = "" // id == $id was not meant as id == id
				out.Notes = append(out.Notes, f.name()+" is read as a field; if it is a parameter, give its value in params")
			}
		}
	}
	for i, clash := range n.clashes {
		if clash {
			out.Notes = append(out.Notes, n.plan.ambiguous[i].note())
		}
	}
}

// suggestion returns what the user may have meant by a missing field.
func (n *notes) suggestion(i int) string {
	f, best := &n.plan.namedFields[i], n.nearest[i]
	if len(f.path) == 1 {
		name := f.path[0]
		switch strings.ToLower(name) {
		case "true", "false", "null":
			return strings.ToLower(name)
		case "none":
			return "null"
		}
		for part := range n.plan.parts {
			best.offer(nearness(name, part), []string{part})
		}
		if best.name == "" && f.text {
			return "'" + name + "'"
		}
	}
	return best.name
}

// typeMismatch is a value that an operation could not take, and where that happened.
type typeMismatch struct {
	value value
	site  *site
}

// site describes an operand of an expression, for the message if its value has the wrong type.
type site struct {
	operand string // the source text of the operand; empty: the whole expression
	is      string // what is wrong, if that is not the type of the value
	number  bool   // numbers are accepted
	text    bool   // texts are accepted
	counts  bool   // it is the operand of len()

	condition bool // it is the whole where condition
}

var (
	notObject = &site{is: "the value is not a JSON object"}
	tooShort  = &site{is: "the value has too few bytes for it"}
	noNumber  = &site{is: "it is not a number"}
	noInteger = &site{is: "it is not a number"} // for int(), which reads less than float()
	notList   = &site{is: "it is not a list"}
	aBool     = &site{condition: true}
	aNumber   = &site{number: true}
	aScalar   = &site{number: true, text: true}
)

// reason explains to the user why a value was skipped in the record with a key.
func (m typeMismatch) reason(expression string, key []byte) string {
	s, v := m.site, m.value
	if s == nil {
		s = &site{}
	}
	example := ""
	if v.kind != kindNull {
		example = ", for example " + v.example()
	}
	if s == notObject && toFloat(&evalState{}, v).kind != kindNull {
		example += "; float(" + valueName + ") reads it"
	}
	if s == noInteger && toFloat(&evalState{}, v).kind != kindNull {
		return "int() can't read it" + example + "; float() can" + place(key)
	}
	if s.is != "" {
		return s.is + example + place(key)
	}
	operand := cmp.Or(s.operand, expression)
	cure := ""
	switch {
	case v.kind == kindText && s.number && toFloat(&evalState{}, v).kind != kindNull:
		cure = "; float(" + operand + ") reads it"
		if i := toInteger(&evalState{}, v); i.isWhole() && (i.kind == kindFloat || magnitude(i.int()) > 1<<53) {
			cure = "; int(" + operand + ") reads it" // a float would not have all digits
		}
	case v.kind == kindJSON && s.counts:
		cure = "; size(" + operand + ") counts the items of a list"
	case v.kind == kindJSON && s.text && !s.number:
		cure = "; 'a' in " + operand + " looks for an item of a list"
	case v.isNumeric() && s.text && !s.number:
		cure = "; a number is written without quotes"
	case s.condition:
		cure = "; a condition needs a comparison, as in " + operand + " == " + v.example()
	}
	return operand + " is " + v.kind.article() + example + place(key) + cure
}

func place(key []byte) string {
	if len(key) == 0 || len(key) > maxNoteText {
		return ""
	}
	if text, likely := recordtext.Tuple(key); likely {
		return " (key " + text + ")"
	}
	return " (key " + printable(key) + ")"
}

func printable(b []byte) string {
	q := strconv.Quote(string(b))
	return q[1 : len(q)-1]
}

func (k kind) article() string {
	switch k {
	case kindBool:
		return "true or false"
	case kindInt, kindFloat:
		return "a number"
	case kindText:
		return "a string"
	}
	return "an object or a list"
}

// example returns the beginning of a value.
func (v value) example() string {
	const long = 40
	switch v.kind {
	case kindText, kindJSON:
		text, more := v.text, ""
		if len(text) > long {
			for text = text[:long]; len(text) > 0 && !utf8.RuneStart(v.text[len(text)]); {
				text = text[:len(text)-1]
			}
			more = "..."
		}
		if v.kind == kindJSON {
			return printable(text) + more
		}
		return strconv.Quote(string(text)) + more
	}
	return string(v.appendJSON(nil))
}
