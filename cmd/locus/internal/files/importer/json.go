package importer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

const (
	// maxLine bounds one line. It is twice the longest value that a cluster accepts, because a line may contain white
	// space that the value does not.
	maxLine = 1 << 20
	// maxObject bounds an object over several lines, which are usually indented.
	maxObject = 4 << 20
)

// fence is the mark at the beginning and the end of a Markdown code block.
const fence = "```"

// jsonReader reads objects: one a line, over several lines, or in arrays. If the file is a single object whose only
// field is an array of objects, as many services answer, the objects in the array are the records. That outer object is
// called the envelope.
type jsonReader struct {
	in     io.ReadCloser
	window *window
	place  place
	value  bytes.Buffer
	fields fieldReader
	// lines says that every record so far was one line, so the next one probably is too.
	lines bool
	// envelope is the name of the field with the records, if there is an envelope.
	envelope string
	remark   string
	// objects is the name of the field with objects of the file's only record.
	objects string
	// inMap says that the only record has records as its fields, or in all of them.
	inMap bool
	// held says that remark describes the only record, because it seems to hold others.
	held bool
	// paused says that the stream paused behind its first object. What follows may take long, so the reader waits for
	// it only if that decides whether the object is an envelope.
	paused bool
}

// place is the reader's position in the structure of the file, between two records.
type place int

const (
	inFile        place = iota
	inArray             // before the first element of an array
	afterElement        // after an element of an array
	afterComma          // after a comma in an array
	afterEnvelope       // after the envelope's array, where the envelope must end
	atEnd               // after the envelope, where nothing may follow
)

// openJSON reads what is below some lines, which are skipped.
func openJSON(s Source, lines int64) (recordReader, error) {
	in, err := s.Text()
	if err != nil {
		return nil, err
	}
	r := &jsonReader{in: in, window: newWindow(in), lines: true}
	if err := r.window.skip(lines, '\n'); err != nil {
		return nil, errors.Join(err, in.Close())
	}
	if stream, ok := s.(interface{ Paused() bool }); ok && stream.Paused() {
		head, err := s.Head()
		r.paused = err == nil && json.Valid(bytes.TrimPrefix(head, []byte(byteOrderMark)))
	}
	if r.begin() == nil && r.place == inFile {
		r.enterEnvelope(r.take())
	}
	return r, nil // next returns errors
}

func (r *jsonReader) found() Found {
	f := Found{Format: JSON, Objects: r.objects}
	if r.remark != "" {
		f.Remarks = []string{r.remark}
	}
	return f
}

func (r *jsonReader) close() error { return r.in.Close() }

func (r *jsonReader) next() (Record, error) {
	if err := r.begin(); err != nil {
		return Record{}, err
	}
	n, err := r.take()
	if err == nil && r.held {
		err = checkSize(r.value.Len())
	}
	if err != nil && r.held {
		return Record{}, fmt.Errorf("%w; the file is %s", err, r.remark)
	}
	if errors.Is(err, errTooLong) && r.place == inFile {
		return Record{}, fmt.Errorf("%w; if a field of it holds the records, make them lines: jq -c '.FIELD[]' FILE", err)
	}
	if err != nil {
		return Record{}, err
	}
	line := r.window.line(0)
	fields, err := r.fields.read(r.value.Bytes())
	if err != nil {
		return Record{}, fmt.Errorf("line %d: %w", line, err)
	}
	r.window.use(n)
	if r.place != inFile {
		r.place = afterElement
	}
	rec := Record{Line: line, Value: r.value.Bytes(), object: fields}
	if r.inMap {
		rec.holder = r.remark
	}
	return rec, nil
}

// begin moves to the '{' of the next record.
func (r *jsonReader) begin() error {
	for {
		c, err := r.peek()
		if errors.Is(err, io.EOF) && r.place != inFile && r.place != atEnd {
			return errors.New("not a JSON object: the file ends within an array: it is truncated, or a ']' is missing")
		}
		if err != nil {
			return err
		}
		switch {
		case c == '{' && (r.place == inFile || r.place == inArray || r.place == afterComma):
			return nil
		case c == '[' && r.place == inFile:
			r.place = inArray
		case c == ',' && r.place == afterElement:
			r.place = afterComma
		case c == ']' && (r.place == inArray || r.place == afterElement):
			r.place = inFile
			if r.envelope != "" {
				r.place = afterEnvelope
			}
		case c == '}' && r.place == afterEnvelope:
			r.place = atEnd
		default:
			return r.unexpected()
		}
		r.window.use(1)
	}
}

// peek returns the next byte that is not white space. It skips byte order marks, which concatenated files have in the
// middle, and the marks of code blocks, which remain in texts copied from a chat or a README.
func (r *jsonReader) peek() (byte, error) {
	for {
		text := r.window.text()
		rest := bytes.TrimLeft(text, " \t\r\n")
		r.window.use(len(text) - len(rest))
		switch {
		case bytes.HasPrefix(rest, []byte(byteOrderMark)):
			r.window.use(len(byteOrderMark))
		case len(rest) > 0 && rest[0] == fence[0] && r.place == inFile:
			line := r.line()
			if !bytes.HasPrefix(line, []byte(fence)) {
				return fence[0], nil
			}
			r.window.use(len(line))
		case len(rest) > 0 && r.window.err == nil && len(withoutDOSEnd(rest)) == 0:
			if err := r.window.more(maxLine); err != nil && !errors.Is(err, io.EOF) {
				return 0, err
			}
		case len(rest) > 0: // a byte order mark is never split, because the text arrives in whole characters
			return rest[0], nil
		default:
			if err := r.window.more(maxLine); err != nil {
				return 0, err
			}
		}
	}
}

// take puts the next object into value, without white space, and returns its length in the file.
func (r *jsonReader) take() (int, error) {
	if r.lines && r.place == inFile {
		text := r.line()
		r.value.Reset()
		if json.Compact(&r.value, text) == nil {
			return len(text), nil
		}
		r.lines = false
	}
	n, err := r.length()
	if err != nil {
		return 0, err
	}
	r.value.Reset()
	if json.Compact(&r.value, r.window.text()[:n]) != nil {
		return 0, r.broken()
	}
	return n, nil
}

// line returns the rest of the line, or what exists of it.
func (r *jsonReader) line() []byte {
	for seen := 0; ; {
		text := r.window.text()
		if end := bytes.IndexByte(text[seen:], '\n'); end >= 0 {
			return text[:seen+end]
		}
		seen = len(text)
		if r.window.more(maxLine) != nil { // length returns the error
			return r.window.text()
		}
	}
}

// length returns the length of the next object, or an error that says why there is none.
func (r *jsonReader) length() (int, error) {
	var end bracket
	limit := maxLine
	for {
		text, seen := r.window.text(), end.at
		if end.find(text) {
			return end.at, nil
		}
		if bytes.IndexByte(text[seen:], '\n') >= 0 {
			limit = maxObject
		}
		err := r.window.more(limit)
		switch {
		case err == nil:
			continue
		case !errors.Is(err, io.EOF) && !errors.Is(err, errTooLong):
			return 0, err
		case r.isBroken():
			return 0, r.broken()
		case errors.Is(err, io.EOF):
			return 0, fmt.Errorf("not a JSON object: the file ends within the object that begins in line %d", r.window.line(0))
		case limit == maxLine:
			return 0, fmt.Errorf("line is longer than %d bytes: %w", limit, errTooLong)
		}
		return 0, fmt.Errorf("the object that begins in line %d is longer than %d bytes: %w", r.window.line(0), limit, errTooLong)
	}
}

// enterEnvelope checks whether the first object, which has n bytes, is an envelope. It is one if nothing follows it in
// the file, or if it is too long to be a record. Then the reader moves to the first record in it.
func (r *jsonReader) enterEnvelope(n int, err error) {
	if err != nil && !errors.Is(err, errTooLong) {
		return
	}
	name, begin := envelope(r.window.text())
	if err == nil {
		if _, err := r.fields.read(r.value.Bytes()); err != nil {
			return
		}
		h := newHolder(r.value.Bytes())
		if !h.holds() || r.paused && h.fields > 1 || !r.isLast(n) {
			return
		}
		if h.fields > 1 || h.isFrame() {
			r.describe(h)
			return
		}
		name = h.arrays[0]
	} else if name == "" {
		if h := newHolder(r.window.text()); h.holds() {
			r.describe(h)
		}
		return
	}
	if name != "" {
		r.envelope = name
		r.place = inArray
		r.lines = false
		r.remark = fmt.Sprintf("the records are those of its field %q", name)
		r.window.use(begin)
	}
}

// describe keeps what is known about an object that seems to hold the records, but is read as one.
func (r *jsonReader) describe(h holder) {
	r.remark, r.held = h.String(), true
	if r.inMap = h.isMap() || h.isFrame(); !r.inMap {
		r.objects = h.arrays[0]
	}
}

// isLast says whether only white space follows after n bytes.
func (r *jsonReader) isLast(n int) bool {
	for {
		if len(bytes.TrimLeft(r.window.text()[n:], " \t\r\n")) > 0 {
			return false
		}
		if err := r.window.more(maxObject + maxLine); err != nil {
			return errors.Is(err, io.EOF)
		}
	}
}

// envelope returns the name of the first field if its value is an array that begins with an object, and the position of
// that object. A second field is noticed only when the array has ended.
func envelope(text []byte) (name string, begin int) {
	at := 0
	skip := func(c byte) bool {
		at += len(text[at:]) - len(bytes.TrimLeft(text[at:], " \t\r\n"))
		if at == len(text) || text[at] != c {
			return false
		}
		at++
		return true
	}
	if !skip('{') || !skip('"') {
		return "", 0
	}
	from := at - 1
	if at = quoteEnd(text, at); at < 0 || json.Unmarshal(text[from:at], &name) != nil || !skip(':') || !skip('[') {
		return "", 0
	}
	begin = at
	if !skip('{') {
		return "", 0
	}
	return name, begin
}
