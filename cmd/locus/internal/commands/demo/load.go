package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/examples/flights"
)

// keyspace is the name of the keyspace with the flights.
const keyspace = "flights"

// ranges is the number of ranges that the keyspace is created with: enough for every node to lead some.
const ranges = 8

// sampled bounds the number of rows that are read to choose the split keys. The file is ordered by time, so the shares
// of the airports are about the same at its beginning.
const sampled = 100_000

// errEnough stops reading a file before its end.
var errEnough = errors.New("enough rows")

// source is the file that the flights come from.
type source struct {
	path string // empty: the bundled sample
	rows int64  // at most this many; 0 all
}

// open returns the file and its size, which is 0 if it is not known.
func (s source) open() (io.ReadCloser, int64, error) {
	if s.path == "" {
		return flights.Sample(), 0, nil
	}
	f, err := os.Open(s.path)
	if err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, info.Size(), nil
}

// read calls f with the flights of in, in file order, and with at most limit of them; 0 means no limit.
func read(in io.Reader, limit int64, f func(flights.Record) error) error {
	n := int64(0)
	err := flights.Read(in, func(r flights.Record) error {
		if limit > 0 && n == limit {
			return errEnough
		}
		n++
		return f(r)
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// weigh counts the flights of each airport in the first rows, and the number of these rows.
func (s source) weigh() (weight map[string]int64, rows int64, err error) {
	in, _, err := s.open()
	if err != nil {
		return nil, 0, err
	}
	defer in.Close()
	limit := int64(sampled)
	if s.rows > 0 {
		limit = min(limit, s.rows)
	}
	weight = map[string]int64{}
	err = read(in, limit, func(r flights.Record) error {
		weight[r.Origin]++
		rows++
		return nil
	})
	if err == nil && rows == 0 {
		err = errors.New("the file holds no flights")
	}
	return weight, rows, err
}

// makeKeyspace creates the keyspace, with ranges of about equal size.
func (d *demo) makeKeyspace(ctx context.Context) error {
	weight, rows, err := d.source.weigh()
	if err != nil {
		return err
	}
	d.expected = rows
	splits := flights.SplitKeys(weight, ranges)
	d.spans = spans(splits)
	begun := time.Now()
	step := d.progress.Step(fmt.Sprintf("making keyspace %s", keyspace), 0, progress.Things)
	err = d.db.CreateKeyspace(ctx, keyspace, client.KeyspaceOptions{SplitAt: splits})
	step.Done()
	if err != nil {
		return fmt.Errorf("creating keyspace %s: %w", keyspace, err)
	}
	d.say("keyspace %s: %d ranges, each with %d replicas (%s)", keyspace, len(d.spans), nodes, output.Duration(time.Since(begun)))
	return nil
}

// load writes the flights through the client's BulkWriter.
func (d *demo) load(ctx context.Context) error {
	in, size, err := d.source.open()
	if err != nil {
		return err
	}
	defer in.Close()
	// Progress is measured in bytes for a file of known size, and in rows otherwise.
	var step *progress.Step
	var from io.Reader = in
	if size > 0 && d.source.rows == 0 {
		step = d.progress.Step("loading", size, progress.Bytes)
		from = step.Reader(in)
	} else {
		step = d.progress.Step("loading", max(d.expected, d.source.rows), progress.Things)
	}
	defer step.Done()

	begun := time.Now()
	w := d.db.Keyspace(keyspace).BulkWriter(ctx, client.BulkOptions{})
	var number flights.Numberer
	var bytes int64
	err = read(from, d.source.rows, func(r flights.Record) error {
		key, value := number.Key(r), flights.Value(r)
		d.rows++
		bytes += int64(len(key) + len(value))
		if from == in {
			step.Add(1)
		}
		return w.Put(key, value)
	})
	if err = errors.Join(err, w.Close()); err != nil {
		return fmt.Errorf("loading: %w", err)
	}
	took := time.Since(begun)
	step.Done()
	d.say("loaded %s flights (%s) in %s: %s", output.Count(d.rows), output.Bytes(bytes), output.Duration(took), output.Rate(d.rows, took))
	return nil
}

// span is a half-open interval of user keys. A nil bound is that of the keyspace.
type span struct{ start, end []byte }

// spans returns the parts between split keys.
func spans(splits [][]byte) []span {
	out := make([]span, 0, len(splits)+1)
	var start []byte
	for _, s := range splits {
		out = append(out, span{start, s})
		start = s
	}
	return append(out, span{start, nil})
}
