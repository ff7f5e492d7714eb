package dump

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"go.mongodb.org/mongo-driver/v2/bson"
)

const (
	// minDocument is the length of an empty document. maxDocument is above the 16 MiB that MongoDB accepts, and below the
	// number that the first four bytes of a text give.
	minDocument, maxDocument = 5, 64 << 20
	// maxLevels bounds the recursion over a document. MongoDB accepts at most 200 levels.
	maxLevels = 250
)

var errNotBSON = errors.New("not a BSON document, as in the .bson files of mongodump")

// bsonReader reads a sequence of BSON documents, each of which begins with its length.
type bsonReader struct {
	in      io.Reader
	buf     bytes.Buffer
	records *mongoReader
}

func (r *bsonReader) next() (Record, error) {
	const lengthSize = 4
	r.buf.Reset()
	if n, err := io.CopyN(&r.buf, r.in, lengthSize); n == 0 {
		return Record{}, err
	} else if err != nil {
		return Record{}, within(err)
	}
	size := int64(binary.LittleEndian.Uint32(r.buf.Bytes()))
	if size < minDocument || size > maxDocument {
		return Record{}, fmt.Errorf("%w; JSON needs --format mongoexport", errNotBSON)
	}
	if _, err := io.CopyN(&r.buf, r.in, min(size, maxRecord)-lengthSize); err != nil {
		return Record{}, within(err)
	}
	document := bson.Raw(r.buf.Bytes())
	if size > maxRecord {
		_, err := io.CopyN(io.Discard, r.in, size-maxRecord)
		return r.unfit(document, errTooLong), within(err)
	}
	if err := check(document, maxLevels); err != nil {
		return r.unfit(document, err), nil // its length is known, so the next document can be read
	}
	text, err := bson.MarshalExtJSON(document, true, false)
	if err != nil {
		return r.unfit(document, fmt.Errorf("%w: %w", errNotBSON, err)), nil
	}
	return r.records.record(text)
}

// unfit returns the record of a document that can't be stored. It has a key if the first field is a simple _id.
func (r *bsonReader) unfit(document bson.Raw, why error) Record {
	rec := Record{Unfit: why}
	document = bytes.Clone(document)
	binary.LittleEndian.PutUint32(document, uint32(len(document))) // it may be only the beginning
	first, err := document.IndexErr(0)
	if err != nil || first.Validate() != nil || first.Key() != idField {
		return rec
	}
	if id := first.Value(); id.IsNumber() || id.Type == bson.TypeObjectID || id.Type == bson.TypeString || id.Type == bson.TypeBinary {
		if text, err := bson.MarshalExtJSON(bson.D{{Key: idField, Value: id}}, true, false); err == nil {
			rec.Key = r.records.leadingKey(text)
		}
	}
	return rec
}

// check refuses a document that is malformed or nested too deeply, or has a string that is not UTF-8, which the conversion
// to JSON would change.
func check(document bson.Raw, levels int) error {
	if levels == 0 {
		return fmt.Errorf("it is nested more than %d levels deep", maxLevels)
	}
	if err := document.Validate(); err != nil {
		return fmt.Errorf("%w: %w", errNotBSON, err)
	}
	elements, err := document.Elements()
	if err != nil {
		return fmt.Errorf("%w: %w", errNotBSON, err)
	}
	for _, e := range elements {
		v := e.Value()
		text := ""
		inner := bson.Raw(nil)
		ok := true
		switch v.Type {
		case bson.TypeString:
			text, ok = v.StringValueOK()
		case bson.TypeJavaScript:
			text, ok = v.JavaScriptOK()
		case bson.TypeSymbol:
			text, ok = v.SymbolOK()
		case bson.TypeRegex:
			text, _, ok = v.RegexOK()
		case bson.TypeCodeWithScope:
			text, inner, ok = v.CodeWithScopeOK()
		case bson.TypeEmbeddedDocument, bson.TypeArray:
			inner = v.Value
		}
		switch {
		case !ok:
			return errNotBSON
		case !utf8.ValidString(text) || !utf8.ValidString(e.Key()):
			return fmt.Errorf("field %q is not valid UTF-8, which JSON requires", e.Key())
		case inner != nil:
			if err := check(inner, levels-1); err != nil {
				return err
			}
		}
	}
	return nil
}
