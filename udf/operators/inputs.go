package operators

import (
	"slices"
	"sync"

	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf"
)

// maxColumns bounds the columns of a block. A query can name thousands of fields, whose columns would be far larger than
// the records, so a query with more fields is evaluated on one record at a time.
const maxColumns = 64

// inputs are the fields that the expressions of a plan read. They divide blocks and batches into chunks. Once the plan
// is compiled, they are safe for concurrent use.
type inputs struct {
	fields               []columns.Field
	builders, extractors sync.Pool
}

var frames = sync.Pool{New: func() any { return new(frame) }}

// input returns the expression that reads a field.
func (in *inputs) input(field columns.Field) fieldExpr {
	i := slices.Index(in.fields, field)
	if i < 0 {
		i, in.fields = len(in.fields), append(in.fields, field)
	}
	return fieldExpr(i)
}

func (in *inputs) needs() (columns.Needs, bool) {
	return columns.Needs{Fields: in.fields}, len(in.fields) <= maxColumns
}

// extractor returns an extractor of the fields, which the caller puts back into extractors.
func (in *inputs) extractor() *columns.Extractor {
	if e, ok := in.extractors.Get().(*columns.Extractor); ok {
		return e
	}
	return columns.NewExtractor(in.fields)
}

// visitBatch decodes the fields of a packed batch that a function was given, and calls visit for each chunk.
func (in *inputs) visitBatch(function string, batch []byte, visit func(*frame) error) error {
	if len(in.fields) > maxColumns {
		return in.visitRecords(function, batch, visit)
	}
	b, ok := in.builders.Get().(*columns.Builder)
	if !ok {
		b = columns.NewBuilder(in.fields)
	}
	defer in.builders.Put(b)
	b.Reset()
	if err := b.Add(batch); err != nil {
		return udf.DamagedBatch(function, err)
	}
	return visitBlock(&columns.Block{Len: b.Len(), Columns: b.Borrow(), Records: batch}, visit)
}

func (in *inputs) visitRecords(function string, batch []byte, visit func(*frame) error) error {
	f, e := openFrame(&columns.Block{Records: batch}), in.extractor()
	defer in.extractors.Put(e)
	defer f.close()
	r := packed.NewReader(batch)
	for i := 0; r.Next(); i++ {
		f.values = e.Extract(r.Key(), r.Value())
		f.seek(i, 1)
		if err := visit(f); err != nil {
			return err
		}
	}
	if err := r.Err(); err != nil {
		return udf.DamagedBatch(function, err)
	}
	return nil
}

// visitBlock calls visit for each chunk of a block.
func visitBlock(b *columns.Block, visit func(*frame) error) error {
	f := openFrame(b)
	defer f.close()
	for from := 0; from < b.Len && f.err == nil; from += chunkLen {
		f.seek(from, min(chunkLen, b.Len-from))
		if err := visit(f); err != nil {
			return err
		}
	}
	return f.err
}

func openFrame(b *columns.Block) *frame {
	f := frames.Get().(*frame)
	f.block = *b
	return f
}

func (f *frame) close() {
	f.block = columns.Block{}
	f.values = nil
	f.partners = nil
	f.err = nil
	f.state.mistyped = false
	f.cells = nil
	frames.Put(f)
}

// fieldExpr reads the field at a position of the inputs.
type fieldExpr int

// fieldKinds has the kind that expressions see for each kind of a column.
var fieldKinds = [256]kind{
	columns.Bool: kindBool, columns.Int: kindInt, columns.Float: kindFloat, columns.String: kindText,
	columns.JSON: kindJSON, columns.BigInt: kindLarge,
}

// unreadable are the kinds that are a mismatch wherever they are read.
const unreadable columns.KindSet = 1<<columns.TooShort | 1<<columns.BadNumber | 1<<columns.NotObject

func (e fieldExpr) eval(f *frame, rows selection, out *vector) {
	if f.values != nil {
		f.load(out, &f.values[e], rows)
		return
	}
	c := f.block.Columns[e]
	if f.n == 1 || c.KindSet() == 1<<columns.Missing || c.KindSet() == 1<<columns.String && c.Texts() == 1 {
		v := c.At(f.from)
		f.load(out, &v, rows)
		return
	}
	out.constant, out.column = false, c
	c.Words(out.words[:f.n], f.from)
	if kinds := c.Kinds(); kinds == nil {
		fill(out.kinds[:f.n], fieldKinds[c.Kind(0)])
	} else {
		for i, k := range kinds[f.from:][:f.n] {
			out.kinds[i] = fieldKinds[k]
		}
	}
	if c.KindSet()&unreadable != 0 {
		for n, i := range rows {
			if out.kinds[i] == kindNull {
				v := c.ValueOf(c.Kind(f.from+int(i)), out.words[i])
				f.checkReadable(&v, rows[n:n+1])
			}
		}
	}
}

// load makes a constant vector of the value that a field has in all rows.
func (f *frame) load(out *vector, v *columns.Value, rows selection) {
	k := fieldKinds[v.Kind]
	if k == kindNull || k == kindLarge {
		f.checkReadable(v, rows)
		out.setConstant(fieldValue(v))
		return
	}
	out.constant = true
	out.value.kind = k
	out.value.bits = uint64(v.Word)
	out.value.text = v.Text
}

// checkReadable records a mismatch if the value that a field has in some rows is unreadable.
func (f *frame) checkReadable(v *columns.Value, rows selection) {
	switch {
	case !unreadable.Has(v.Kind):
	case v.Kind == columns.TooShort:
		f.mismatch(null, tooShort, rows...)
	case v.Kind == columns.NotObject:
		f.mismatch(textOf(v.Text), notObject, rows...)
	case len(v.Text) > 0:
		f.mismatch(textOf(v.Text), noNumber, rows...)
	default:
		f.mismatch(null, noNumber, rows...)
	}
}

func fieldValue(v *columns.Value) value {
	switch k := fieldKinds[v.Kind]; k {
	case kindNull:
		return null
	case kindLarge:
		return large(v.Text)
	default:
		return value{kind: k, bits: uint64(v.Word), text: v.Text}
	}
}
