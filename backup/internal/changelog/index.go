package changelog

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/shuffle"
)

// Index has entries in the order of their keys and timestamps. It keeps them in temporary files, unless they are few. Once
// it is built, it is safe for concurrent use. A nil *Index has no entries.
//
// An entry is a row of the sorter. The row's key is the entry's tag and key. Its value is the timestamp, a byte that puts a
// change with a previous value before its duplicate without, and the rest of the change.
type Index struct {
	dir    string
	sorted shuffle.Inputs
}

// inMemory is how many bytes of sorted entries are not written to files.
const inMemory = 8 << 20

// Build makes an index of the entries that fill adds. They may come in any order, and more than once. add is not safe for
// concurrent use, and keeps no part of its argument. The files are in a new directory in tempDir, as for os.MkdirTemp.
func Build(ctx context.Context, tempDir string, fill func(add func(Entry) error) error) (_ *Index, err error) {
	x := new(Index)
	if tempDir == "" {
		tempDir = os.TempDir()
	}
	x.dir = filepath.Join(tempDir, fmt.Sprintf("locus-restore-%016x", rand.Uint64()))
	defer func() {
		if err != nil {
			x.Close()
		}
	}()
	unlimited := func() (available, least uint64, err error) { return 1 << 50, 0, nil } // a full disk refuses the write
	store, err := shuffle.Open(shuffle.Options{Dir: x.dir, Kept: inMemory, Disk: unlimited})
	if err != nil {
		return nil, x.explain(err)
	}
	sorter := store.NewSorter(0)
	defer sorter.Close()
	var key, value []byte
	err = fill(func(e Entry) error {
		key = append(append(key[:0], e.tag()), e.Key...)
		value = append(binary.BigEndian.AppendUint64(value[:0], e.Timestamp), 0)
		if e.Previous == nil {
			value[8] = 1
		}
		rest := locuspb.Change{
			Value: e.Value, Deleted: e.Deleted, Expires: e.Expires, Job: e.Job, Depth: e.Depth,
			Previous: e.Previous, PreviousExpired: e.PreviousExpired,
		}
		value = appendMessage(value, &rest)
		return x.explain(sorter.Add(key, value))
	})
	if err != nil {
		return nil, err
	}
	output, err := sorter.Finish(ctx, "", new(locuspb.Output))
	if err != nil {
		return nil, x.explain(err)
	}
	x.sorted.Outputs = []*locuspb.Output{output}
	x.sorted.Fetch = func(_ context.Context, _ ids.StoreID, r *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error) {
		return store.Read(r), nil
	}
	return x, nil
}

// explain returns an error of the sorter, which may be nil, in the terms of a restore.
func (x *Index) explain(err error) error {
	if err == nil {
		return nil
	}
	if full, ok := errors.AsType[*api.LimitError](err); ok && full.Limit != shuffle.MaxRow {
		err = errors.New("the disk is full")
	} else if lost, ok := errors.AsType[*shuffle.LostError](err); ok {
		err = errors.New(lost.Reason)
	}
	return fmt.Errorf("sorting the changes in %s, for which TMPDIR can name another place: %w", filepath.Dir(x.dir), err)
}

// Close deletes the files.
func (x *Index) Close() {
	if x != nil {
		_ = os.RemoveAll(x.dir) // they are temporary
	}
}

// Samples returns a few global keys, or their beginnings, in order. They divide the changes into parts of similar size.
func (x *Index) Samples() (samples [][]byte) {
	if x == nil {
		return nil
	}
	for i, key := range x.sorted.Outputs[0].Samples {
		if i > 0 && key[0] == changeTag {
			samples = append(samples, key[1:])
		}
	}
	return samples
}

// Changes yields the changes of a span of global keys, each once, in the order of their keys and then of their timestamps.
func (x *Index) Changes(span keys.Span) iter.Seq2[*locuspb.Change, error] {
	return x.entries(changeTag, span)
}

// Records yields the last version of each key record in a span of their keys, unless that version is a delete.
func (x *Index) Records(span keys.Span) iter.Seq2[*locuspb.Change, error] {
	return func(yield func(*locuspb.Change, error) bool) {
		for c, err := range Last(x.entries(recordTag, span)) {
			if !c.GetDeleted() && !yield(c, err) {
				return
			}
		}
	}
}

// Last yields the last change of each key. REQUIRES: the changes are in the order of their keys.
func Last(changes iter.Seq2[*locuspb.Change, error]) iter.Seq2[*locuspb.Change, error] {
	return func(yield func(*locuspb.Change, error) bool) {
		var last *locuspb.Change
		for c, err := range changes {
			if err != nil {
				yield(nil, err)
				return
			}
			if last != nil && !bytes.Equal(last.Key, c.Key) && !yield(last, nil) {
				return
			}
			last = c
		}
		if last != nil {
			yield(last, nil)
		}
	}
}

func (x *Index) entries(tag byte, span keys.Span) iter.Seq2[*locuspb.Change, error] {
	return func(yield func(*locuspb.Change, error) bool) {
		if x == nil {
			return
		}
		rows := keys.Span{Start: append([]byte{tag}, span.Start...), End: []byte{tag + 1}}
		if span.End != nil {
			rows.End = append([]byte{tag}, span.End...)
		}
		r := shuffle.NewReader(context.Background(), x.sorted, rows) // reading a local file does not wait
		var lastKey []byte
		var lastAt uint64
		for r.Next() {
			key, at := r.Key()[1:], binary.BigEndian.Uint64(r.Value())
			if at == lastAt && bytes.Equal(key, lastKey) {
				continue
			}
			lastKey, lastAt = key, at
			c := &locuspb.Change{Key: bytes.Clone(key), Timestamp: at}
			if err := c.UnmarshalVT(r.Value()[9:]); err != nil {
				yield(nil, x.explain(err))
				return
			}
			if !yield(c, nil) {
				return
			}
		}
		if r.Err() != nil {
			yield(nil, x.explain(r.Err()))
		}
	}
}
