package shuffle

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"sort"
	"syscall"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/keys"
)

const (
	// blockBytes is the size at which a block ends. Rows are never divided.
	blockBytes = 64 << 10
	// boundBytes is how much of a key the index, the bounds and the samples of an output have. Keys may be as long as rows.
	boundBytes = 128
	// samples is the number of keys that an output tells.
	samples = 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// bound returns the beginning of a key. If the bound of one key is less than that of another, so is the key.
func bound(key []byte) []byte { return key[:min(len(key), boundBytes)] }

// appendRow encodes a row. cutRow is the inverse.
func appendRow(dst, key, value []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(len(key))), uint64(len(value)))
	return append(append(dst, key...), value...)
}

// cutRow decodes the first row. size is that of its encoding; 0 if the bytes begin with no row.
func cutRow(b []byte) (key, value []byte, size int) {
	k, n := binary.Uvarint(b)
	if n <= 0 {
		return nil, nil, 0
	}
	v, m := binary.Uvarint(b[n:])
	if m <= 0 || k > MaxRow || v > MaxRow || n+m+int(k+v) > len(b) {
		return nil, nil, 0
	}
	b = b[n+m:]
	return b[:k:k], b[k : k+v : k+v], n + m + int(k+v)
}

// output is a sequence of sorted rows. Once it is complete it does not change, and any number of goroutines may read it.
type output struct {
	store  *Store
	info   *locuspb.Output
	blocks []block
	path   string // empty: all blocks are in memory
}

type block struct {
	first []byte // the bound of its first key
	data  []byte // nil: it is in the file
	at    int64  // in the file
	size  int
	crc   uint32
}

// delete gives the output's space back. A read that is under way ends, or finds the output lost.
func (o *output) delete() {
	for _, b := range o.blocks {
		var left int64
		if b.data != nil {
			left = o.store.kept.Add(-int64(b.size))
		} else {
			left = o.store.unfile(b.size)
		}
		invariant.Check(left >= 0, "H4: outputs have given back more memory or disk space than they took")
	}
	if o.path != "" {
		_ = os.Remove(o.path) // the next start deletes what is left
	}
}

// read returns about most bytes of the rows in a span, from a position on, and the position of the next row. A position is
// the number of a block, counted from 1, and an offset in it.
func (o *output) read(span keys.Span, position uint64, most int) (rows []byte, next uint64, err error) {
	i, at := int(position>>32)-1, int(uint32(position))
	if position == 0 {
		i = max(0, sort.Search(len(o.blocks), func(i int) bool { return bytes.Compare(o.blocks[i].first, bound(span.Start)) >= 0 })-1)
	}
	r := blockReader{path: o.path}
	defer r.close()
	for ; i >= 0 && i < len(o.blocks); i, at = i+1, 0 {
		if len(rows) > 0 && len(rows)+o.blocks[i].size > most {
			return rows, uint64(i+1) << 32, nil
		}
		data, err := r.read(&o.blocks[i])
		if err != nil {
			return nil, 0, err
		}
		for at < len(data) {
			key, _, size := cutRow(data[at:])
			switch {
			case size == 0:
				return nil, 0, errors.New("no row begins at the position")
			case span.End != nil && bytes.Compare(key, span.End) >= 0:
				return rows, 0, nil
			case len(rows) > 0 && len(rows)+size > most:
				return rows, uint64(i+1)<<32 | uint64(at), nil
			case len(rows) > 0 || bytes.Compare(key, span.Start) >= 0:
				if rows == nil {
					rows = make([]byte, 0, min(most, int(o.info.Bytes)))
				}
				rows = append(rows, data[at:at+size]...)
			}
			at += size
		}
	}
	return rows, 0, nil
}

// blockReader reads blocks. The file is open for one request only, because a node may have thousands.
type blockReader struct {
	path string
	file *os.File
	buf  []byte
}

// read returns the rows of a block. They are valid until the next call.
func (r *blockReader) read(b *block) (data []byte, err error) {
	if b.data != nil {
		return b.data, nil
	}
	if r.file == nil {
		if r.file, err = os.Open(r.path); err != nil {
			return nil, err
		}
	}
	if cap(r.buf) < b.size {
		r.buf = make([]byte, b.size+blockBytes/16)
	}
	data = r.buf[:b.size]
	if _, err := r.file.ReadAt(data, b.at); err != nil {
		return nil, fmt.Errorf("reading %s: %w", r.path, err)
	}
	if crc32.Checksum(data, castagnoli) != b.crc {
		return nil, fmt.Errorf("the block at byte %d of %s is damaged", b.at, r.path)
	}
	return data, nil
}

func (r *blockReader) close() {
	if r.file != nil {
		_ = r.file.Close() // it was only read
	}
}

// writer makes an output of rows that come in order.
type writer struct {
	*output
	open    []byte // rows of the next block
	lastRow []byte // in open, also when that has been written
	file    *os.File
	end     int64 // of the file
}

func (s *Store) newWriter() *writer {
	return &writer{output: &output{store: s, info: &locuspb.Output{}}}
}

func (w *writer) add(key, value []byte) error {
	if len(w.open) >= blockBytes {
		if err := w.flush(); err != nil {
			return err
		}
	}
	at := len(w.open)
	w.open = appendRow(w.open, key, value)
	w.lastRow = w.open[at:]
	w.info.Rows, w.info.Bytes = w.info.Rows+1, w.info.Bytes+uint64(len(w.lastRow))
	w.info.Largest = max(w.info.Largest, uint64(len(w.lastRow)))
	return nil
}

// flush ends the open block.
func (w *writer) flush() error {
	key, _, _ := cutRow(w.open)
	b := block{first: bytes.Clone(bound(key)), size: len(w.open)}
	if w.store.keep(b.size) {
		b.data = bytes.Clone(w.open)
		w.blocks, w.open = append(w.blocks, b), w.open[:0]
		return nil
	}
	if err := w.store.file(b.size); err != nil {
		return err
	}
	b.at, b.crc = w.end, crc32.Checksum(w.open, castagnoli)
	w.blocks = append(w.blocks, b) // so that delete gives its space back
	if err := w.write(); err != nil {
		if errors.Is(err, syscall.ENOSPC) {
			return &api.LimitError{What: "bytes that a pipeline keeps in a file, on a disk that is full", Limit: w.end, Got: w.end + int64(b.size)}
		}
		return fmt.Errorf("shuffle: writing an output: %w", err)
	}
	w.end, w.open = w.end+int64(b.size), w.open[:0]
	return nil
}

func (w *writer) write() (err error) {
	if w.file == nil {
		if err := os.MkdirAll(w.store.o.Dir, 0o700); err != nil {
			return err
		}
		if w.file, err = os.CreateTemp(w.store.o.Dir, "output-"); err != nil {
			return err
		}
		w.path = w.file.Name()
	}
	_, err = w.file.Write(w.open)
	return err
}

// finish completes the output. After an error the caller must call abandon.
func (w *writer) finish() (*output, error) {
	if w.info.Rows == 0 {
		return w.output, nil
	}
	key, _, _ := cutRow(w.lastRow)
	w.info.Last = bytes.Clone(bound(key))
	if err := w.flush(); err != nil {
		return nil, err
	}
	w.info.First = w.blocks[0].first
	n := min(samples, len(w.blocks))
	for i := range n {
		w.info.Samples = append(w.info.Samples, w.blocks[i*len(w.blocks)/n].first)
	}
	if w.file != nil {
		if err := w.file.Close(); err != nil {
			return nil, fmt.Errorf("shuffle: writing an output: %w", err)
		}
	}
	return w.output, nil
}

// abandon deletes what was written.
func (w *writer) abandon() {
	if w.file != nil {
		_ = w.file.Close() // nobody will read it
	}
	w.delete()
}
