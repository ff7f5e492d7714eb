package coder

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
)

// checkKept returns an error if an accumulator of type t loses data as JSON: an exported field that encoding/json leaves
// out, or all fields of a struct that has no exported one and no methods that encode and decode it. Unexported fields
// beside exported ones are accepted, because they may be needed only while records are added.
func checkKept(t reflect.Type) error {
	k := keeping{}
	return k.check(t, false).explain(t)
}

// checkKeptBinary is checkKept for a type whose MarshalBinary encodes it.
func checkKeptBinary(t reflect.Type) error {
	k := keeping{}
	return k.promoted(t, binaryMarshaler).explain(t)
}

// lostField is a field that does not reach other nodes.
type lostField struct {
	of   reflect.Type
	name string
	// why is the reason, and a cure that comes before "or give it methods". It is empty if the struct has no exported field.
	why string
	// scratch is how to say that the field is needed only while records are added; empty if that says itself.
	scratch   string
	byPointer bool   // the pointer of the struct has methods that encode it
	in        string // the field, of another struct, that has the struct; empty if there is none
}

// explain returns the error for an accumulator of type t, or nil if no field is lost.
func (lost *lostField) explain(t reflect.Type) error {
	if lost == nil {
		return nil
	}
	text := fmt.Sprintf("the field %s of %s would be lost between nodes: ", lost.name, lost.of)
	p := reflect.PointerTo(lost.of)
	switch {
	case lost.why != "":
		codec := "JSON"
		if t == lost.of || t == p {
			codec = "Binary" // these methods encode the accumulator, and do not change how a result of the type looks
		}
		return errors.New(text + fmt.Sprintf("%s, or give %s the methods Marshal%[3]s and Unmarshal%[3]s%s", lost.why, lost.of, codec, lost.scratch))
	case lost.byPointer || lost.of == t && p.Implements(binaryMarshaler) && p.Implements(binaryUnmarshaler):
		text += fmt.Sprintf("JSON carries exported fields only, and %s has none. Use *%[1]s instead, whose methods encode it", lost.of)
	default:
		text += fmt.Sprintf("JSON carries exported fields only, and %s has none. Export the field, or give %[1]s the methods MarshalJSON and UnmarshalJSON", lost.of)
	}
	if lost.in != "" {
		text += fmt.Sprintf("; if %s is needed only while records are added, give it the tag `json:\"-\"`", lost.in)
	}
	return errors.New(text)
}

// keeping looks for a lostField. It has the types that were examined, and those whose embedded fields it examines.
type keeping struct {
	seen      []seenType
	embedding []reflect.Type
}

// seenType is a type that has been examined. addressable says whether encoding/json can call the methods of a pointer
// to such a value.
type seenType struct {
	t           reflect.Type
	addressable bool
}

func (k *keeping) check(t reflect.Type, addressable bool) *lostField {
	if slices.Contains(k.seen, seenType{t, addressable}) {
		return nil
	}
	k.seen = append(k.seen, seenType{t, addressable})
	encodes := t.Implements(jsonMarshaler) || t.Implements(textMarshaler)
	if addressable {
		encodes = has(t, jsonMarshaler) || has(t, textMarshaler)
	}
	decodes := has(t, jsonUnmarshaler) || has(t, textUnmarshaler)
	if encodes && decodes {
		if has(t, jsonMarshaler) {
			return k.promoted(t, jsonMarshaler)
		}
		return k.promoted(t, textMarshaler)
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice:
		return k.check(t.Elem(), true)
	case reflect.Array:
		return k.check(t.Elem(), addressable)
	case reflect.Map:
		return k.check(t.Elem(), false)
	case reflect.Struct:
		kept, name, lost := k.fields(t, addressable)
		if lost == nil && !kept && name != "" {
			lost = &lostField{of: t, name: name, byPointer: !encodes && decodes && (has(t, jsonMarshaler) || has(t, textMarshaler))}
		}
		if lost == nil {
			lost = sameName(t)
		}
		return lost
	}
	return nil
}

// fields examines the fields of a struct. kept says that JSON carries one; name is the first that it does not carry.
func (k *keeping) fields(t reflect.Type, addressable bool) (kept bool, name string, lost *lostField) {
	if slices.Contains(k.embedding, t) {
		return false, "", nil // a recursive type
	}
	k.embedding = append(k.embedding, t)
	defer func() { k.embedding = k.embedding[:len(k.embedding)-1] }()
	for _, f := range fieldsOf(t) {
		switch {
		case f.isEmpty():
			// A lock has no data.
		case f.Anonymous && f.written:
			inner := f.elem()
			innerKept, innerName, lost := k.fields(inner, addressable || f.Type != inner)
			if lost == nil && !innerKept && (has(inner, jsonMarshaler) || has(inner, textMarshaler)) {
				lost = &lostField{of: t, name: f.Name, why: "JSON does not use the methods of this embedded field. Give the field a name"}
			}
			if lost != nil {
				return false, "", lost
			}
			kept, name = kept || innerKept, cmp.Or(name, innerName)
		case f.written:
			if lost := k.check(f.Type, addressable); lost != nil {
				lost.in = cmp.Or(lost.in, t.String()+"."+f.Name)
				return false, "", lost
			}
			kept = true
		case !f.IsExported():
			name = cmp.Or(name, f.Name)
		case f.hasData(t):
			return false, "", &lostField{
				of: t, name: f.Name, why: "its tag leaves it out of JSON. Change the tag",
				scratch: "; if the field is needed only while records are added, unexport it",
			}
		}
	}
	return kept, name, nil
}

// elem returns the type of a field, or of what it points to.
func (f field) elem() reflect.Type {
	if f.Type.Kind() == reflect.Pointer {
		return f.Type.Elem()
	}
	return f.Type
}

// isEmpty reports whether a field has no data: it is a lock, or has no bytes.
func (f field) isEmpty() bool { return f.elem().PkgPath() == "sync" || f.Type.Size() == 0 }

// hasData reports whether a field of a struct of type t that has the tag `json:"-"` may be meant for other nodes, although
// JSON leaves it out. What JSON could not carry without the tag is not, and neither is a link back to another t.
func (f field) hasData(t reflect.Type) bool {
	return !f.isEmpty() && f.elem() != t && unsupported(f.Type, jsonMarshaler, textMarshaler, true, nil) == nil && checkKept(f.Type) == nil
}

// promoted returns an exported field that is lost because the struct t, or a pointer to one, has the method that encodes
// it only from another field, which is embedded.
func (k *keeping) promoted(t, method reflect.Type) *lostField {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	fields := fieldsOf(t)
	i := slices.IndexFunc(fields, func(f field) bool { return f.embedded && has(f.Type, method) })
	if i < 0 || declares(t, method) {
		return nil
	}
	for at, f := range fields {
		if at == i || !f.IsExported() && !f.embedded || !f.hasData(t) {
			continue
		}
		return &lostField{of: t, name: f.Name, why: fmt.Sprintf("%s is encoded by the methods of its embedded field %s. Give that field a name", t, fields[i].Name)}
	}
	return k.promoted(fields[i].Type, method)
}

// declares reports whether a struct that has a method has declared it, instead of having it from an embedded field. The
// compiler writes the latter methods itself, and gives them no file.
func declares(t, method reflect.Type) bool {
	m, ok := methodOf(t, method)
	if !ok {
		m, ok = methodOf(reflect.PointerTo(t), method)
	}
	if !ok {
		return false
	}
	f := runtime.FuncForPC(m.Func.Pointer())
	file, _ := f.FileLine(f.Entry())
	return file != "<autogenerated>"
}

// methodOf returns the method of an interface. The names are constants, so that the linker can leave out other methods.
func methodOf(t, of reflect.Type) (reflect.Method, bool) {
	switch of {
	case jsonMarshaler:
		return t.MethodByName("MarshalJSON")
	case textMarshaler:
		return t.MethodByName("MarshalText")
	}
	return t.MethodByName("MarshalBinary")
}

// namedField is a field of a struct, or of one that is embedded in it, with its name in JSON.
type namedField struct {
	of     reflect.Type
	field  string
	name   string
	depth  int
	tagged bool
}

// sameName returns a field of a struct that encoding/json leaves out because another one has its name. Of several it writes
// the one that is embedded least deeply or, among those, the only one that has the name from a tag.
func sameName(t reflect.Type) *lostField {
	fields := namedFields(t, 0, nil)
	slices.SortStableFunc(fields, func(a, b namedField) int {
		tags := 0
		if a.tagged != b.tagged {
			tags = 1
			if a.tagged {
				tags = -1
			}
		}
		return cmp.Or(strings.Compare(a.name, b.name), a.depth-b.depth, tags)
	})
	for i := 1; i < len(fields); i++ {
		a, lost := fields[i-1], fields[i]
		if a.name != lost.name {
			continue
		}
		if a.depth == lost.depth && a.tagged == lost.tagged {
			lost = a // both are lost
		}
		return &lostField{of: lost.of, name: lost.field, why: fmt.Sprintf("another field has the name %q in JSON, too. Give it another name", lost.name)}
	}
	return nil
}

func namedFields(t reflect.Type, depth int, within []reflect.Type) (all []namedField) {
	if slices.Contains(within, t) {
		return nil // a recursive type
	}
	within = append(within, t)
	for _, f := range fieldsOf(t) {
		switch {
		case !f.written || f.isEmpty():
		case f.Anonymous:
			all = append(all, namedFields(f.elem(), depth+1, within)...)
		default:
			tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			all = append(all, namedField{of: t, field: f.Name, name: cmp.Or(tag, f.Name), depth: depth, tagged: tag != ""})
		}
	}
	return all
}

// HasField reports whether the JSON of a type can have a field. The names in a path are joined by dots.
func HasField(t reflect.Type, path string) bool {
	switch {
	case path == "" || t.Kind() == reflect.Map || t.Kind() == reflect.Interface || has(t, jsonMarshaler):
		return true
	case t.Kind() == reflect.Pointer:
		return HasField(t.Elem(), path)
	}
	name, rest, _ := strings.Cut(path, ".")
	return t.Kind() == reflect.Struct && slices.ContainsFunc(namedFields(t, 0, nil), func(f namedField) bool {
		member, _ := f.of.FieldByName(f.field)
		return f.name == name && HasField(member.Type, rest)
	})
}
