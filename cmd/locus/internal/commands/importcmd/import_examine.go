package importcmd

import (
	"context"
	"errors"
	"os"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/files/dump"
	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
	"github.com/locuskv/locus/cmd/locus/internal/files/input"
)

// examiner examines the files of an import before they are read, because the type of a column depends on its values in
// all files.
//
// It stops after a stream that is read as it arrives, because the program that writes it may write to the next stream
// only when this one has been read. The files after it are examined when it has ended.
type examiner struct {
	env      *cli.Env
	load     *load
	left     []string    // files that were not examined
	examined []*examined // files to read before the next ones are examined
}

// examined is a file that was examined, with the plan to read it.
type examined struct {
	name      string
	plan      *importer.Plan
	dump      *dump.Plan // instead of plan
	unflagged unflagged
	// lost describes a field that the file declares and its records lack.
	lost string
	// file is nil for a regular file, which is opened again to be read: there may be more files than a process can have
	// open.
	file  *input.File
	size  int64
	watch watch
}

// next returns the next file to read, or nil after the last.
func (e *examiner) next(ctx context.Context) (*examined, error) {
	if len(e.examined) == 0 {
		if err := e.examine(ctx); err != nil {
			return nil, err
		}
	}
	if len(e.examined) == 0 {
		return nil, nil
	}
	f := e.examined[0]
	e.examined = e.examined[1:]
	return f, nil
}

func (e *examiner) examine(ctx context.Context) error {
	for len(e.left) > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		if len(e.examined) > 0 && !e.load.columns.Waiting() && !isRegular(e.env, e.left[0]) {
			return nil // no table depends on the stream, so the files before it need not wait for it
		}
		f := e.load.begin(e.left[0])
		e.left = e.left[1:]
		if err := f.examine(ctx, e.env, e.load); err != nil {
			f.close()
			return e.load.about(f.name, err)
		}
		e.examined = append(e.examined, f)
		if f.file != nil && f.file.IsStream() && !f.whole() {
			return nil
		}
		if len(e.load.files) > 1 && !f.file.IsStream() {
			f.close()
		}
	}
	return nil
}

// examine opens the file and examines it.
func (f *examined) examine(ctx context.Context, env *cli.Env, l *load) error {
	if f.file == nil {
		if err := f.open(env, l, l.noteOf(f.name)); err != nil {
			return err
		}
	}
	file := f.file // f.close forgets it, perhaps while this is called
	defer context.AfterFunc(ctx, func() { file.Interrupt(ctx.Err()) })()
	if l.exported && l.reading.Converts() {
		return errors.New("--null, --types and --text do not apply to an export, whose values are restored unchanged")
	}
	if l.isParquet(f) {
		return f.examineParquet(l)
	}
	if l.exported {
		f.plan = importer.ExportedPlan(l.reading)
		return nil
	}
	defer f.watch.done()
	f.size = f.file.Size()
	if l.dump.Format != "" {
		_, err := f.file.Head() // it finds the encoding
		if err != nil {
			return err
		}
		o := l.dump
		o.Decoded = f.file.Decodes()
		f.dump, err = dump.Examine(f.file, o)
		return err
	}
	if head, err := f.file.Head(); err == nil && l.options.format == "" { // importer.Examine reports the error
		if f.unflagged = detectDump(head); f.unflagged.format == dump.Postgres {
			return errors.New(f.unflagged.advice)
		}
	}
	o := l.reading
	o.Columns = &l.columns
	if len(l.files) > 1 {
		o.Name = f.name
	}
	var err error
	f.plan, err = importer.Examine(f.file, o)
	return err
}

// whole says whether the file was read to its end when it was examined.
func (f *examined) whole() bool {
	if f.dump != nil {
		return f.dump.Whole
	}
	return f.plan.Whole()
}

func (f *examined) open(env *cli.Env, l *load, note func(string)) (err error) {
	wait := ""
	if l.dump.Format != "" {
		wait = "reading standard input to its end, to check the dump before anything is written"
	}
	f.file, err = input.Open(f.name, input.Options{
		BSON: l.dump.Format == dump.MongoDump, Declares: l.dump.Format == dump.Postgres, WaitNote: wait,
		Encoding: l.options.encoding, Stdin: env.In, Note: note, Size: f.size,
		WatchPreview: f.watch.begin("looking through "+f.name, f.name), WatchText: f.watch.begin("importing", f.name),
	})
	return err
}

func (f *examined) close() {
	if f.file != nil {
		_ = f.file.Close() // it was only read
		f.file = nil
	}
}

// isRegular says whether a name stands for a regular file, which can be read without waiting for another process.
func isRegular(env *cli.Env, name string) bool {
	info, err := os.Stat(name)
	if name == "-" {
		in, ok := env.In.(*os.File)
		if !ok {
			return false
		}
		info, err = in.Stat()
	}
	return err == nil && info.Mode().IsRegular()
}
