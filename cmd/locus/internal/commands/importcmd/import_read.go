package importcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/files/dump"
	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/base/mailbox"
)

const (
	pageRecords = 1024
	pageBytes   = 256 << 10
)

// keyed is a record as it will be stored.
type keyed struct {
	key, value []byte
	expires    time.Time // zero: never
	// ambiguous says that another record of a dump can have the same key.
	ambiguous bool
}

// page holds consecutive records.
type page struct {
	records []keyed
	values  []byte // backing array of the records' values
}

// reading reads the files of one import.
type reading struct {
	load   *load
	cancel context.CancelFunc
	ended  chan struct{} // closed when the reading goroutine has ended and all files are closed
	// ready is signalled when a record was added, room when a page was taken.
	ready, room chan struct{}
	taken       page // the page that next returned last

	mu struct {
		sync.Mutex
		page page
		over bool
		err  error
	}
}

// readFiles starts to read the files. The caller must call stop.
func readFiles(ctx context.Context, env *cli.Env, l *load) *reading {
	ctx, cancel := context.WithCancel(ctx)
	r := &reading{load: l, cancel: cancel, ended: make(chan struct{}), ready: make(chan struct{}, 1), room: make(chan struct{}, 1)}
	go func() {
		defer close(r.ended)
		err := readAll(ctx, env, r)
		r.mu.Lock()
		r.mu.over, r.mu.err = true, err
		r.mu.Unlock()
		mailbox.Signal(r.ready)
	}()
	return r
}

// stop ends the reading and waits until the files are closed.
func (r *reading) stop() {
	r.cancel()
	<-r.ended
}

// next returns the records that were read since the last call. It blocks until there is at least one. The slice is
// valid until the next call. No records mean that the reading has ended: with the error that ended it, or nil at the
// end of the files.
func (r *reading) next() ([]keyed, error) {
	for {
		r.mu.Lock()
		if len(r.mu.page.records) > 0 {
			old := r.taken
			r.taken, r.mu.page = r.mu.page, page{old.records[:0], old.values[:0]}
			r.mu.Unlock()
			mailbox.Signal(r.room)
			return r.taken.records, nil
		}
		over, err := r.mu.over, r.mu.err
		r.mu.Unlock()
		if over {
			return nil, err
		}
		<-r.ready
	}
}

// add appends a record with a copy of its value to the page, and blocks while the page is full.
func (r *reading) add(ctx context.Context, rec keyed) error {
	for {
		r.mu.Lock()
		p := &r.mu.page
		if len(p.records) < pageRecords && len(p.values) < pageBytes {
			begin := len(p.values)
			p.values = append(p.values, rec.value...)
			rec.value = p.values[begin:len(p.values):len(p.values)]
			p.records = append(p.records, rec)
			r.mu.Unlock()
			mailbox.Signal(r.ready)
			return nil
		}
		r.mu.Unlock()
		select {
		case <-r.room:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// readAll reads the files one after another. It examines them before, so that a column has one type in all of them.
func readAll(ctx context.Context, env *cli.Env, r *reading) error {
	in := &examiner{env: env, load: r.load, left: r.load.files}
	defer func() {
		for _, f := range in.examined {
			f.close()
		}
	}()
	keyer := importer.NewKeyer(r.load.template)
	records := int64(0)
	for {
		f, err := in.next(ctx)
		if err != nil || f == nil {
			return err
		}
		r.load.counts.begins(f, records)
		n, err := readFile(ctx, env, r, f, keyer)
		if err != nil {
			return r.load.about(f.name, err)
		}
		records += n
	}
}

// about adds the name of the file to an error, if there are several files.
func (l *load) about(name string, err error) error {
	if len(l.files) > 1 {
		return fmt.Errorf("%s: %w", name, err)
	}
	return err
}

// readFile reads one file and returns its number of records.
func readFile(ctx context.Context, env *cli.Env, r *reading, f *examined, keyer *importer.Keyer) (records int64, err error) {
	defer f.close()
	defer f.watch.done()
	note := r.load.noteOf(f.name)
	if f.file == nil {
		if err := f.open(env, r.load, nil); err != nil { // it has printed its notes when it was examined
			return 0, err
		}
	}
	file := f.file // f.close forgets it, perhaps while this is called
	defer context.AfterFunc(ctx, func() { file.Interrupt(ctx.Err()) })()
	keyer.Notes(note)
	if f.dump != nil {
		return readDump(ctx, r, f, keyer)
	}
	in, err := f.plan.Open(f.file)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	var told []string // the remarks of the summary; a table that is read only once can have more at its end
	for ; ; records++ {
		rec, err := in.Next()
		if errors.Is(err, io.EOF) {
			if records == 0 {
				note(without(in.Found()))
			} else if found := in.Found(); found.Format == importer.CSV {
				for _, remark := range found.Remarks {
					if !slices.Contains(told, remark) {
						note(remark)
					}
				}
			}
			return records, nil
		}
		if err != nil && f.unflagged.format == dump.Etcd { // its only object is too large
			return records, f.unflagged.explain(err)
		}
		if err != nil {
			return records, err
		}
		key, err := r.load.keyOf(keyer, rec)
		if err != nil && f.unflagged.format != "" {
			return records, f.unflagged.explain(err)
		}
		if err != nil && f.lost != "" {
			return records, fmt.Errorf("%w; %s", err, f.lost)
		}
		if err != nil && in.Found().Objects != "" { // the key is probably meant for the objects in the record
			return records, fmt.Errorf("%w; the file is %s", err, strings.Join(in.Found().Remarks, ", "))
		}
		if err != nil {
			return records, err
		}
		if records == 0 && f.unflagged.format.IsKeyValue() {
			note(f.unflagged.advice)
		} else if records == 0 && !r.load.exported {
			found := in.Found()
			told = found.Remarks
			if found.String() != string(importer.JSON) { // a plain JSON file needs no report
				note(found.String())
			}
		}
		if err := r.add(ctx, keyed{key: key, value: rec.Value, expires: rec.Expires}); err != nil {
			return records, err
		}
	}
}

// without explains why a file has no records.
func without(f importer.Found) string {
	if len(f.Columns) > 0 {
		return "no records: there is nothing below the header"
	}
	return "no records: the file is empty"
}

// noteOf returns a function that prints notes about a file.
func (l *load) noteOf(name string) func(string) {
	prefix := ""
	if len(l.files) > 1 {
		prefix = name + ": "
	}
	return func(line string) { l.progress.Note(prefix + line) }
}

// watch shows the progress of reading a file.
type watch struct {
	reporter *progress.Reporter
	step     *progress.Step
}

func (w *watch) begin(what, name string) func(io.Reader) io.Reader {
	return func(in io.Reader) io.Reader {
		w.done()
		size := int64(0)
		if info, err := os.Stat(name); err == nil && name != "-" {
			size = info.Size()
		}
		w.step = w.reporter.Step(what, size, progress.Bytes)
		return w.step.Reader(in)
	}
}

func (w *watch) done() {
	if w.step != nil {
		w.step.Done()
	}
}
