package importcmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
	"github.com/locuskv/locus/cmd/locus/internal/files/input"
)

// sampled is the number of records that are read to propose a key.
const sampled = 1000

const required = "--key is required: it says how a record's key is made"

// proposeKey returns the error of an import without --key. It names the fields of the file, and a key that would work.
func proposeKey(env *cli.Env, file *input.File, name string, reading importer.Options) error {
	head, err := file.Head()
	if err != nil {
		return err
	}
	if importer.LacksTimestamps(head) {
		return fmt.Errorf("%s; %s", required, lacksTimestamps(name))
	}
	in, err := openSample(file, head, reading)
	if err != nil {
		return fmt.Errorf("%s; %s: %w", required, name, err)
	}
	defer func() { _ = in.Close() }()
	if holder := in.Found().Objects; holder != "" {
		return fmt.Errorf("%s; %s", required, holdsRecords(in, head, name, holder))
	}
	return proposeFrom(in, name)
}

// proposeFrom returns the error of proposeKey for the first records of a reader.
func proposeFrom(in *importer.Reader, name string) error {
	fields, err := fieldsOf(in)
	if err != nil {
		return fmt.Errorf("%s; %s: %w", required, name, err)
	}
	if len(fields) == 0 {
		return fmt.Errorf("%s; %s has no records", required, name)
	}
	key := proposal(fields)
	return fmt.Errorf("%s; %s has the fields %s; try --key '%s'", required, name, listFields(fields, key), key)
}

// listFields lists the top-level fields, and some nested ones if the proposed key has one.
func listFields(fields []*field, key string) string {
	const most = 12
	var top, nested []string
	proposed := false
	for _, f := range fields {
		if !f.nested {
			top = append(top, f.name)
			continue
		}
		proposed = proposed || f.name == strings.TrimSuffix(key, "/seq")
		if len(nested) < most {
			nested = append(nested, f.name)
		}
	}
	if !proposed {
		return strings.Join(top, ", ")
	}
	return strings.Join(top, ", ") + ", and nested ones such as " + strings.Join(nested, ", ")
}

// holdsRecords describes a file that is one JSON object with the records in a field, as many services return them, and
// says how to import these.
func holdsRecords(in *importer.Reader, head []byte, name, holder string) string {
	var objects []byte
	if rec, err := in.Next(); err == nil {
		text, _ := rec.Text(holder)
		objects = []byte(text)
	} else if quoted, err := json.Marshal(holder); err == nil { // the object is too long to be a record
		_, objects, _ = bytes.Cut(head, quoted)
		objects = bytes.TrimLeft(objects, ": \t\r\n")
	}
	key := "seq"
	if inner, err := openText(objects, importer.Options{Format: importer.JSON}); err == nil {
		if fields, err := fieldsOf(inner); err == nil {
			key = proposal(fields)
		}
		_ = inner.Close()
	}
	name, file := inCommand(name)
	return fmt.Sprintf("%s is one object, whose field %q has the records; to import these: jq -c '.[%[2]q][]'%s | locus import - --key '%s'", name, holder, file, key)
}

// lacksTimestamps describes a file that seems to be an export without its timestamps. Its objects can be the values too, so
// the user decides.
func lacksTimestamps(name string) string {
	name, file := inCommand(name)
	return fmt.Sprintf(`%s looks like an export without its timestamps; to import its keys and values: jq -c '.timestamp = "0.00000"'%s | locus import -; --key 'key' stores each whole object as a value`, name, file)
}

// inCommand returns how a message names a file, and how a command has it as its last argument.
func inCommand(name string) (shown, argument string) {
	switch {
	case name == "-":
		return "standard input", ""
	case strings.ContainsAny(name, " '\"&;()$*?"):
		return name, " FILE"
	}
	return name, " " + name
}

// openSample opens the beginning of a file, or all of it if the first record may be longer or below more lines: remarks, or
// those that the user skips.
func openSample(file *input.File, head []byte, o importer.Options) (*importer.Reader, error) {
	text := bytes.TrimRight(head, "\r\n")
	if bytes.HasPrefix(text, []byte("#")) && bytes.Count(text, []byte("\n#")) == bytes.Count(text, []byte("\n")) {
		return importer.Open(file, o)
	}
	if o.HeaderLine > 1 && bytes.Count(head, []byte{'\n'}) < o.HeaderLine {
		return importer.Open(file, o)
	}
	in, err := openHead(head, o)
	if err != nil || in.Found().Format != importer.JSON || file.IsStream() && bytes.Contains(head, []byte{'\n'}) {
		return in, err
	}
	_ = in.Close()
	return importer.Open(file, o)
}

// openHead opens the beginning of a file. The beginning may end within a record of several lines, so up to 20 last
// lines are cut off until it parses.
func openHead(head []byte, o importer.Options) (*importer.Reader, error) {
	const whole, lines = 64 << 10, 20
	var first error
	for range lines {
		if len(head) >= whole || first != nil {
			if end := bytes.LastIndexAny(bytes.TrimRight(head, "\r\n"), "\r\n"); end > 0 {
				head = head[:end]
			}
		}
		r, err := openText(head, o)
		if err == nil {
			return r, nil
		}
		if first == nil {
			first = err
		}
		if len(head) < whole/2 { // head was the whole file, so no record is cut off
			break
		}
	}
	return nil, first
}

func openText(text []byte, o importer.Options) (*importer.Reader, error) {
	in, err := input.Open("-", input.Options{Stdin: bytes.NewReader(text)})
	if err != nil {
		return nil, err
	}
	return importer.Open(in, o)
}

// field is what the sample says about a field.
type field struct {
	name   string // as --key has it
	nested bool
	values map[string]bool
	count  int
	unfit  bool // not usable in a key, such as an object
}

// fieldsOf reads the sample. It fails if not even the first record can be read.
func fieldsOf(in *importer.Reader) ([]*field, error) {
	var fields []*field
	byName := map[string]*field{}
	add := func(name string, value []byte) *field {
		f := byName[name]
		if f == nil {
			f = &field{name: name, values: map[string]bool{}}
			byName[name] = f
			fields = append(fields, f)
		}
		f.count++
		f.values[string(value)] = true
		f.unfit = f.unfit || strings.ContainsRune(`{[n"`, rune(value[0])) && (value[0] != '"' || len(value) == 2)
		return f
	}
	for i := range sampled {
		rec, err := in.Next()
		if i == 0 && err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		if err != nil {
			break // the sample ends within a record
		}
		d := json.NewDecoder(bytes.NewReader(rec.Value))
		_, _ = d.Token() // the opening brace
		for d.More() {
			name, _ := d.Token()
			var value json.RawMessage
			if d.Decode(&value) != nil {
				break
			}
			add(importer.Quote(name.(string)), value)
		}
		for name, value := range rec.Nested() {
			if i == 0 || byName[name] != nil { // a field that the first record lacks can't be the key
				add(name, value).nested = true
			}
		}
	}
	return fields, nil
}

// proposal returns a key that is unique for each record of the sample: the first field without duplicate values; else
// the first field that all records have, and a sequence number. Top-level fields come before nested ones, except for
// those within MongoDB's _id.
func proposal(fields []*field) string {
	most := 0
	for _, f := range fields {
		most = max(most, f.count)
	}
	var ids, others []*field
	for _, f := range fields {
		switch {
		case f.unfit || f.count < most:
		case f.nested && strings.HasPrefix(f.name, `_id["$`):
			ids = append(ids, f)
		default:
			others = append(others, f)
		}
	}
	fit := append(ids, others...)
	for _, f := range fit {
		if len(f.values) == most {
			return f.name
		}
	}
	for _, f := range fit {
		if !f.nested || !strings.Contains(f.name, "[0]") { // the first element of a list rarely groups records
			return f.name + "/seq"
		}
	}
	return "seq"
}
