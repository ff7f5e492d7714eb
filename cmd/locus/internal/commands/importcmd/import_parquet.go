package importcmd

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
	"github.com/locuskv/locus/cmd/locus/internal/files/input"
	"github.com/locuskv/locus/cmd/locus/internal/files/parquetfile"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
)

// isParquet says whether an open file is read as Parquet. The name counts only if the file is not a text, so that a file
// with a damaged beginning is reported as what it is.
func (l *load) isParquet(f *examined) bool {
	if format := strings.ToLower(l.options.format); format != "" && format != "auto" {
		return format == "parquet"
	}
	head, err := f.file.Head()
	return errors.Is(err, input.ErrParquet) ||
		parquetfile.Named(f.name) && (err != nil || strings.HasPrefix("PAR1", string(head)) || bytes.IndexByte(head, 0) >= 0)
}

// examineParquet checks the footer of the file, so that nothing is imported if one of several files is truncated.
func (f *examined) examineParquet(l *load) error {
	in, err := f.openParquet(l)
	if err != nil {
		return err
	}
	in.Close()
	f.size = f.file.Size()
	f.plan = f.parquetPlan(l)
	f.lost = in.Lost()
	return nil
}

func (f *examined) parquetPlan(l *load) *importer.Plan {
	return importer.DecoderPlan(l.reading, func() (importer.Decoder, error) {
		in, err := f.openParquet(l)
		if err != nil {
			return nil, err
		}
		rows := &parquetRows{in: in, next: in.Next, step: l.progress.Step("importing", in.Rows(), progress.Things)}
		if l.exported {
			rows.next = in.NextExported
		}
		return rows, nil
	})
}

func (f *examined) openParquet(l *load) (*parquetfile.Reader, error) {
	if o := l.options; o.delimiter != "" || o.quotes != "" || o.escapes || o.encoding != "" || o.skip > 0 || len(o.header) > 0 || len(o.null) > 0 || o.empty || o.text {
		return nil, errors.New("--delimiter, --quotes, --escapes, --encoding, --skip, --header, --null, --empty-strings and --text are for text files, not for Parquet")
	}
	if l.partitions == nil {
		l.partitions = parquetfile.Partitions(l.files)
	}
	o := parquetfile.Options{Partition: l.partitions[f.name]}
	for name, t := range l.reading.Types {
		if t != importer.Text {
			return nil, errors.New("for a Parquet file, --types takes only COLUMN=text")
		}
		o.Text = append(o.Text, name)
	}
	if f.name != "-" {
		if err := parquetfile.CheckNotInTable(f.name); err != nil {
			return nil, err
		}
	}
	whole, err := f.file.Whole()
	f.watch.done()
	if err != nil {
		return nil, err
	}
	in, err := parquetfile.Open(whole, o)
	if err != nil {
		return nil, err
	}
	for _, name := range o.Text {
		if !in.Has(name) && !slices.ContainsFunc(o.Partition, func(c parquetfile.Constant) bool { return c.Name == name }) {
			in.Close()
			return nil, fmt.Errorf("--types: the Parquet file has no column %q", name)
		}
	}
	return in, nil
}

// checkExportedParquet returns nil for a file of "locus export". For another Parquet file it returns the error of an
// import without --key, which proposes one.
func (f *examined) checkExportedParquet(l *load) error {
	file, err := f.openParquet(l)
	if err != nil {
		return l.about(f.name, err)
	}
	file.Close()
	if file.Exported() {
		return nil
	}
	if l.keyless {
		return errNotExported
	}
	in, err := f.parquetPlan(l).Open(f.file)
	if err != nil {
		return l.about(f.name, err)
	}
	defer func() { _ = in.Close() }()
	return proposeFrom(in, f.name)
}

// parquetRows is the importer.Decoder of a Parquet file.
type parquetRows struct {
	in   *parquetfile.Reader
	next func() (parquetfile.Row, error)
	step *progress.Step
}

func (p *parquetRows) Next() (importer.Record, error) {
	row, err := p.next()
	if err == nil {
		p.step.Add(1)
	}
	return importer.Record{Key: row.Key, Value: row.Value, Expires: row.Expires}, err
}

func (p *parquetRows) Found() importer.Found {
	size := []string{output.Quantity(p.in.Columns(), "column"), output.Quantity(p.in.Rows(), "row")}
	return importer.Found{Format: "Parquet", Remarks: append(size, p.in.Remarks()...)}
}

func (p *parquetRows) Close() error {
	p.step.Done()
	p.in.Close()
	return nil
}
