package operators

import (
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/record/packed"
)

// frame holds a chunk of records and the working memory to evaluate expressions on it. It is not safe for concurrent
// use.
type frame struct {
	// The chunk is the records [from, from+n) of block. Their fields are in its columns, unless values has those of a
	// single record.
	block   columns.Block
	from, n int
	values  []columns.Value
	// partners has the fields of the current partner in each join, or nil where a left join has found none. It is nil
	// while the source of a join is read, whose records are their own partners.
	partners [][]columns.Value
	cells    []value // the row of a group, for derived expressions
	err      error   // of block.Load

	state evalState
	stack []*vector
	depth int // the number of vectors that are in use

	mismatches
	groups  [chunkLen]*group // of each row
	matcher matcher
}

// mismatches are the rows in which the current expression has met a value of the wrong type.
type mismatches struct {
	mistypedRows  int
	firstRow      uint16
	firstMismatch typeMismatch // the first one in firstRow
	mistyped      [chunkLen]bool
}

// evalState is what an operation on single values can use besides its operands.
type evalState struct {
	// mistyped says that an operation had an operand of the wrong type, and returned null.
	mistyped      bool
	firstMismatch typeMismatch // the first such operand
	scratch       []byte
	times         timeReader
	// patternWork adds up the bytes that regular expressions are given, times their instructions. Above patternLimit,
	// unless that is 0, they are not run.
	patternWork, patternLimit int64
}

// mismatch records that an operation had an operand of the wrong type, and returns null.
func (r *evalState) mismatch(v value, at *site) value {
	if !r.mistyped {
		r.mistyped, r.firstMismatch = true, typeMismatch{v, at}
	}
	return null
}

// seek makes n records of the block the current chunk, and releases all vectors and texts.
func (f *frame) seek(from, n int) {
	f.forgetMismatches()
	f.from, f.n = from, n
	f.release()
}

// setRecord makes a single record the current chunk.
func (f *frame) setRecord(values []columns.Value) {
	f.values = values
	f.seek(0, 1)
}

// release invalidates all vectors, and the texts that operations have made.
func (f *frame) release() { f.depth, f.state.scratch = 0, f.state.scratch[:0] }

// push returns an unused vector. Lowering depth releases it.
func (f *frame) push() *vector {
	if f.depth == len(f.stack) {
		f.stack = append(f.stack, new(vector))
	}
	f.depth++
	return f.stack[f.depth-1]
}

// evaluate returns the values of an expression in a vector from push.
func (f *frame) evaluate(e expr, rows selection) *vector {
	out := f.push()
	depth := f.depth
	if len(rows) > 0 {
		e.eval(f, rows, out)
		f.depth = depth
	}
	return out
}

// single returns the value of an expression. REQUIRES: the chunk has one record.
func (f *frame) single(e expr) value {
	v := f.evaluate(e, allRows[:1])
	f.depth--
	return v.at(0)
}

// filter returns the rows of the chunk for which a condition is true, or all of them if it is nil.
func (f *frame) filter(where *compiled) selection {
	rows := allRows[:f.n]
	if where == nil {
		return rows
	}
	v := f.evaluate(where.expr, rows)
	if v.constant {
		if f.truth(v.value, aBool, rows).isTrue() {
			return rows
		}
		return nil
	}
	n := 0
	for i, k := range v.kinds[:f.n] {
		if k == kindBool {
			v.rows[n] = uint16(i)
			n += int(v.words[i]) // a branch here could not be predicted
		} else if k != kindNull {
			f.mismatch(v.at(uint16(i)), aBool, uint16(i))
		}
	}
	return v.rows[:n]
}

// truth returns a value that some rows have if it is true, false or null. Any other is a mismatch, and becomes null.
func (f *frame) truth(v value, at *site, rows selection) value {
	if v.kind > kindBool {
		f.mismatch(v, at, rows...)
		return null
	}
	return v
}

// mismatch records that an operand had the wrong type in some rows.
func (f *frame) mismatch(v value, at *site, rows ...uint16) {
	for _, i := range rows {
		if f.mistyped[i] {
			continue
		}
		if f.mistypedRows == 0 || i < f.firstRow {
			f.firstRow, f.firstMismatch = i, typeMismatch{v, at}
		}
		f.mistyped[i] = true
		f.mistypedRows++
	}
}

// attribute moves the mismatch of the last operation, if it had one, to the rows that it was for.
func (f *frame) attribute(rows ...uint16) {
	if r := &f.state; r.mistyped {
		r.mistyped = false
		f.mismatch(r.firstMismatch.value, r.firstMismatch.site, rows...)
	}
}

func (f *frame) forgetMismatches() {
	if f.mistypedRows > 0 {
		f.mistypedRows = 0
		clear(f.mistyped[:f.n])
	}
}

// rounds reports whether a number in a JSON field has lost digits in a record of the block.
func (f *frame) rounds(field int) bool {
	if f.values != nil {
		return f.values[field].Rounded
	}
	return f.block.Columns[field].Rounded()
}

// has reports whether a record of the block has a JSON field, even as null.
func (f *frame) has(field int) bool {
	const absent columns.KindSet = 1<<columns.Missing | 1<<columns.NotObject
	if f.values != nil {
		return !absent.Has(f.values[field].Kind)
	}
	return f.block.Columns[field].KindSet()&^absent != 0
}

// records returns the packed records of the block, which it may have to read. Only notes need them.
func (f *frame) records() []byte {
	if f.block.Records == nil && f.err == nil {
		f.block.Records, f.err = f.block.Load()
	}
	return f.block.Records
}

// sample returns at least the first record of the block.
func (f *frame) sample() []byte {
	if len(f.block.Sample) > 0 {
		return f.block.Sample
	}
	return f.records()
}

// key returns the key of a row, for a note.
func (f *frame) key(i uint16) []byte {
	r := packed.NewReader(f.records())
	for range f.from + int(i) + 1 {
		r.Next()
	}
	return r.Key()
}
