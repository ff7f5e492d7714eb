package exporter

import (
	"context"
	"errors"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// Result says what was exported.
type Result struct {
	Records   int64
	Bytes     int64            // of keys and values
	Timestamp client.Timestamp // of the data
	Note      string           // a line for the user, or ""
}

// IncompleteError reports that an export has ended before its last record.
type IncompleteError struct {
	File    string // that was not written; "" for a stream
	Records int64  // that were read until then
	Cause   error
}

// What says what became of the export.
func (e *IncompleteError) What() string {
	if e.File == "" {
		return "the export is incomplete"
	}
	return e.File + " was not written"
}

func (e *IncompleteError) Error() string {
	return fmt.Sprintf("%s: %v, after %s records", e.What(), e.Cause, output.Count(e.Records))
}

func (e *IncompleteError) Unwrap() error { return e.Cause }

// errInterrupted is the cause that a stream names if the context has ended.
var errInterrupted = errors.New("it was interrupted")

// Run writes the records of a span as of one timestamp, and completes the file. The scan holds the timestamp for as
// long as it takes, up to an hour. An error that ends it after the file was opened is an *IncompleteError.
//
// Run calls open when the cluster has answered, so a keyspace that does not exist leaves no trace in the file system.
// It calls seen, if that is not nil, after every seenEvery records, with that number.
//
// It reads as of the timestamp at, or at a fresh one if that is 0.
func Run(ctx context.Context, ks *client.Keyspace, span client.Span, at client.Timestamp, selects func(key []byte) bool, format Format, open func() (*File, error), seen func(int64)) (r Result, err error) {
	r.Timestamp = at
	if at == 0 {
		if r.Timestamp, err = ks.Fresh(ctx, span); err != nil {
			return r, err
		}
	}
	f, err := open()
	if err != nil {
		return r, err
	}
	err = r.copy(ctx, ks, span, selects, format, f, seen)
	switch {
	case err == nil:
		err = f.Complete()
	case ctx.Err() != nil:
		f.Fail(errInterrupted)
	default:
		f.Fail(err)
	}
	if err != nil {
		return r, &IncompleteError{File: f.name, Records: r.Records, Cause: err}
	}
	return r, nil
}

// seenEvery is how many records are read between two calls of Run's function seen.
const seenEvery = 1024

func (r *Result) copy(ctx context.Context, ks *client.Keyspace, span client.Span, selects func(key []byte) bool, format Format, f *File, seen func(int64)) error {
	e, err := format.encoder(f)
	if err != nil {
		return err
	}
	defer e.close()
	for item, err := range ks.Scan(ctx, span, client.AtTimestamp(r.Timestamp)) {
		if err != nil {
			return err
		}
		if !selects(item.Key) {
			continue
		}
		if err := e.add(item); err != nil {
			return err
		}
		r.Records++
		r.Bytes += int64(len(item.Key) + len(item.Value))
		if seen != nil && r.Records%seenEvery == 0 {
			seen(seenEvery)
		}
	}
	return e.finish(ctx, r)
}
