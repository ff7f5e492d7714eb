package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// The size of a file's records, in bytes. A file is in memory, packed and unpacked, while it is written, so the size of a
// file bounds the memory that a backup takes.
const (
	fullFile    = 16 << 20
	maxFileData = 64 << 20
)

// partWriter saves one part after another.
type partWriter struct {
	*creator
	part    int
	layout  keys.Layout
	records []byte // a packed batch: the records of the next file
	next    file
	inline  bool   // the next file has a job with an inline payload
	done    []file // that were written; not nil
	unpaid  int    // bytes that were read since the last wait for limit

	// room, if not nil, says that the part is expected to be small. Sizes are estimates, so a writer whose part is
	// large after all waits for a place in room before its buffers grow.
	room    chan struct{}
	hasRoom bool

	// While records are read, the file before is packed and written. It has a buffer of its own.
	before  []byte
	packed  []byte
	writing chan written // nil: no file is being written
}

// written is a file that was written, or why it was not.
type written struct {
	file file
	err  error
}

// save writes the records of a part, and returns the files that have them.
func (w *partWriter) save(ctx context.Context, part int) ([]file, error) {
	k := w.plan.keyspace(part)
	w.part = part
	w.layout = k.layout()
	w.records = w.records[:0]
	w.next = file{}
	w.inline = false
	w.done = []file{}
	defer func() {
		if w.hasRoom {
			<-w.room
		}
	}()
	err := w.copy(ctx, w.db.Keyspace(k.Name))
	if err == nil {
		err = w.flush(ctx)
	}
	if err = cmp.Or(w.await(), err); err != nil {
		return nil, w.unlessDropped(ctx, k, err)
	}
	if len(w.plan.Parts) > smallAtOnce && sizeOfFiles(w.done) <= pageBytes { // rule O19
		return w.done, nil
	}
	name := w.place.file(fmt.Sprintf("%s/%d-%s", partFolder, part, w.process))
	return w.done, w.repo.write(ctx, partFile, name, partRecord{Part: part, Files: w.done})
}

// copy adds the records of the part. If the cluster interrupts it for a while, it goes on after the last record.
func (w *partWriter) copy(ctx context.Context, ks *client.Keyspace) error {
	read := meter{counter: w.counter}
	defer read.flush()
	rest := client.RangeInfo{Keyspace: ks.Name(), Start: w.plan.Parts[w.part].Start, End: w.plan.end(w.part)}
	var last []byte // the key that was added last
	begun := false
	return w.patience.do(ctx, func() (advanced bool, _ error) {
		if begun {
			rest.Start = position(w.layout, last)
		}
		for item, err := range ks.Scan(ctx, ks.RangeSpan(rest), client.AtTimestamp(client.Timestamp(w.plan.Timestamp)), client.PageBytes(pageBytes)) {
			if err != nil {
				return advanced, err
			}
			if !advanced && begun && bytes.Equal(item.Key, last) {
				continue
			}
			if len(w.records)+packed.Size(len(item.Key), len(item.Value), hlc.Timestamp(item.Expires)) > fullFile {
				if err := w.flush(ctx); err != nil {
					return advanced, err
				}
			}
			if w.room != nil && !w.hasRoom && len(w.records) > 2*pageBytes {
				select {
				case w.room <- struct{}{}:
					w.hasRoom = true
				case <-ctx.Done():
					return advanced, ctx.Err()
				}
			}
			w.add(item)
			read.add(item.Key, item.Value)
			last = item.Key
			begun = true
			advanced = true
			if err := w.slow(ctx, len(item.Key)+len(item.Value)); err != nil {
				return advanced, err
			}
		}
		return advanced, nil
	})
}

// slow keeps the backup below CreateOptions.BytesPerSecond. It is called for each record.
func (w *partWriter) slow(ctx context.Context, bytes int) error {
	if w.unpaid += bytes; w.unpaid < pageBytes {
		return nil
	}
	paid := w.unpaid
	w.unpaid = 0
	return w.limit.WaitN(ctx, paid)
}

// pageBytes is the size of the pages in which records are read. A node works on a page without a pause, so larger ones
// delay the writes of others: with 2 MiB their p99 was three times as high, and the backup no faster.
const pageBytes = 256 << 10

func (w *partWriter) add(item client.Item) {
	if w.next.Records == 0 {
		w.next.First = position(w.layout, item.Key)
	}
	w.records = packed.Append(w.records, item.Key, item.Value, hlc.Timestamp(item.Timestamp), hlc.Timestamp(item.Expires))
	w.inline = w.inline || queuefmt.HasInlinePayload(item.Key, item.Value)
	w.next.Records++
	w.next.Bytes += int64(len(item.Key) + len(item.Value))
}

// flush begins to write a file with the records that were added since the last one.
func (w *partWriter) flush(ctx context.Context) error {
	f := w.next
	if f.Records == 0 {
		return nil
	}
	if err := w.await(); err != nil {
		return err
	}
	f.Name = fmt.Sprintf("%s/%d-%s-%d", dataFolder, w.part, w.process, len(w.done))
	w.before, w.records = w.records, w.before[:0]
	format := formatOfRecords(w.inline)
	w.next = file{}
	w.inline = false
	w.writing = make(chan written, 1)
	go func() {
		name := w.place.file(f.Name)
		w.packed = w.repo.codec.encodePaced(w.packed[:0], format, dataFile, name, w.before, w.pausing(ctx))
		f.stored = describe(w.packed)
		w.writing <- written{f, w.repo.wrong(name, w.repo.files.Put(ctx, name, w.packed))}
	}()
	return nil
}

// pausing returns the pauses of the compression; nil without a limit.
func (w *partWriter) pausing(ctx context.Context) func(bytes int) {
	if w.packing == nil {
		return nil
	}
	return func(bytes int) { _ = w.packing.WaitN(ctx, bytes) } // once ctx has ended, the file is not written
}

// await waits for the file that is being written.
func (w *partWriter) await() error {
	if w.writing == nil {
		return nil
	}
	last := <-w.writing
	w.writing = nil
	if last.err == nil {
		w.done = append(w.done, last.file)
	}
	return last.err
}

// unlessDropped returns nil if a read failed because its keyspace was dropped, and the backup can do without it.
func (w *partWriter) unlessDropped(ctx context.Context, k keyspace, err error) error {
	if ctx.Err() != nil {
		return err
	}
	dropped, changed := w.dropped(ctx)
	if known := (*KeyspaceChangedError)(nil); errors.As(changed, &known) {
		return changed
	}
	if dropped[k.ID] {
		return nil
	}
	return err
}
