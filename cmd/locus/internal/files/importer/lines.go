package importer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// lineField is the name of the field that holds a line of plain text.
const lineField = "line"

// lineReader reads plain text: every line is a record, even an empty one.
type lineReader struct {
	in     io.ReadCloser
	window *window
	// end is the byte that ends lines.
	end    byte
	value  []byte
	object map[string]json.RawMessage
}

func openLines(s Source, o Options) (recordReader, error) {
	head, err := s.Head()
	if err != nil {
		return nil, err
	}
	in, err := s.Text()
	if err != nil {
		return nil, err
	}
	r := &lineReader{in: in, window: newWindow(in), end: '\n', object: map[string]json.RawMessage{}}
	if bytes.IndexByte(head, '\n') < 0 && bytes.IndexByte(head, '\r') >= 0 {
		r.end = '\r'
	}
	if err := r.window.skip(int64(o.HeaderLine)-1, r.end); err != nil {
		return nil, errors.Join(err, in.Close())
	}
	return r, nil
}

func (r *lineReader) found() Found { return Found{Format: Lines} }

func (r *lineReader) close() error { return r.in.Close() }

func (r *lineReader) next() (Record, error) {
	line, n, err := r.line()
	if err != nil {
		return Record{}, err
	}
	line = bytes.TrimPrefix(line, []byte(byteOrderMark)) // joined files have one in the middle
	r.value = output.AppendText(append(r.value[:0], `{"`+lineField+`":`...), line)
	text := r.value[len(`{"`+lineField+`":`):]
	r.object[lineField] = text[:len(text):len(text)]
	r.value = append(r.value, '}')
	at := r.window.line(0)
	r.window.use(n)
	return Record{Line: at, Value: r.value, object: r.object}, nil
}

// line returns the next line, and its length including its end.
func (r *lineReader) line() ([]byte, int, error) {
	for seen := 0; ; {
		text := r.window.text()
		if end := bytes.IndexByte(text[seen:], r.end); end >= 0 {
			return bytes.TrimSuffix(text[:seen+end], []byte{'\r'}), seen + end + 1, nil
		}
		seen = len(text)
		switch err := r.window.more(maxLine); {
		case errors.Is(err, io.EOF) && len(r.window.text()) > 0:
			text = r.window.text()
			return text, len(text), nil
		case errors.Is(err, errTooLong):
			return nil, 0, fmt.Errorf("line %d is longer than %d bytes", r.window.line(0), maxLine)
		case err != nil:
			return nil, 0, err
		}
	}
}
