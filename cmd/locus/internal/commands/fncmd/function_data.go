package fncmd

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
	"github.com/locuskv/locus/cmd/locus/internal/files/input"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/udf/local"
)

// TrialData are the records of --data, as local.Options have them.
type TrialData struct {
	Records []local.Record
	expires map[string]time.Time
	// keyspaces takes the place of Records for a procedure.
	keyspaces map[string][]local.Record
	tables    map[string]local.Table
	queues    []local.Queue
}

// declare reads --table and --queue.
func (d *TrialData) declare(o Trial) error {
	d.tables = make(map[string]local.Table)
	for _, flag := range o.tables {
		name, file, ok := strings.Cut(flag, "=")
		if !ok {
			return fmt.Errorf("--table %q must be NAME=FILE, with the table's definition in FILE", flag)
		}
		definition, err := os.ReadFile(o.path(file))
		if err != nil {
			return fmt.Errorf("--table %s: %w", name, err)
		}
		d.tables[name] = local.Table{Definition: definition}
	}
	for _, flag := range o.queues {
		keyspace, name, _ := strings.Cut(flag, "/")
		if keyspace == "" || name == "" {
			return fmt.Errorf("--queue %q must be KEYSPACE/NAME", flag)
		}
		d.queues = append(d.queues, local.Queue{Keyspace: keyspace, Name: name})
	}
	return nil
}

// TrialRecords reads the records of --data.
func TrialRecords(env *cli.Env, o Trial) (d TrialData, err error) {
	if err := d.declare(o); err != nil {
		return d, err
	}
	if o.Data == "" {
		if o.dataKey != "" || o.format != "" || o.encoding != "" {
			err = errors.New("--data-key, --format and --encoding require --data")
		}
		return d, err
	}
	d.expires = make(map[string]time.Time)
	recordOf := d.scanned
	if o.dataKey != "" {
		template, err := importer.ParseTemplate(o.dataKey)
		if err != nil {
			return d, err
		}
		keyOf := importer.NewKeyer(template).Key
		recordOf = func(r importer.Record) (local.Record, error) {
			key, err := keyOf(r)
			return local.Record{Key: key, Value: append([]byte(nil), r.Value...)}, err
		}
	}
	if o.home != "" {
		d.keyspaces = make(map[string][]local.Record)
		recordOf = d.intoKeyspaces(recordOf, env.Keyspace)
	}
	in, err := input.Open(o.path(o.Data), input.Options{Stdin: env.In, Encoding: o.encoding})
	if err != nil {
		return d, err
	}
	defer in.Close()
	if d.Records, err = readRecords(in, importer.Options{Format: importer.Format(o.format)}, recordOf); err != nil {
		return d, fmt.Errorf("%s: %w", o.Data, err)
	}
	if o.home != "" {
		d.Records = nil
	}
	expired := int64(0)
	for _, at := range d.expires {
		if !at.After(time.Now()) {
			expired++
		}
	}
	if expired > 0 {
		fmt.Fprintf(env.Err, "%s of %s has already expired and is skipped\n", output.Quantity(expired, "record"), o.Data)
	}
	return d, nil
}

// intoKeyspaces wraps recordOf so that it also adds each record that has not expired to its keyspace or table.
func (d TrialData) intoKeyspaces(recordOf recordMaker, defaultKeyspace string) recordMaker {
	return func(r importer.Record) (local.Record, error) {
		name, named := r.Text("table")
		if value, ok := r.Text("record"); ok && named {
			table, defined := d.tables[name]
			if !defined {
				return local.Record{}, fmt.Errorf("record %d: the table %q needs a definition: add --table %s=FILE", r.Number, name, name)
			}
			table.Records = append(table.Records, []byte(value))
			d.tables[name] = table
			return local.Record{}, nil
		}
		record, err := recordOf(r)
		name, _ = r.Text("keyspace")
		name = cmp.Or(name, defaultKeyspace)
		if at, ok := d.expires[string(record.Key)]; ok && !at.After(time.Now()) {
			d.keyspaces[name] = slices.DeleteFunc(d.keyspaces[name], func(old local.Record) bool { return bytes.Equal(old.Key, record.Key) })
		} else {
			d.keyspaces[name] = append(d.keyspaces[name], record)
		}
		return record, err
	}
}

// recordMaker converts a record of a file.
type recordMaker = func(importer.Record) (local.Record, error)

func readRecords(in *input.File, o importer.Options, recordOf recordMaker) ([]local.Record, error) {
	r, err := importer.Open(in, o)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	var records []local.Record
	for {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			return records, nil
		}
		if err != nil {
			return nil, err
		}
		made, err := recordOf(rec)
		if err != nil {
			return nil, err
		}
		records = append(records, made)
	}
}

// scanned decodes a record with a field for the key and one for the value, as "locus scan" writes them (ItemJSON). Of
// several with the same key the last one counts, and so does its expiry.
func (d TrialData) scanned(r importer.Record) (local.Record, error) {
	key, err1 := fieldBytes(r, "key")
	value, err2 := fieldBytes(r, "value")
	if err := cmp.Or(err1, err2); err != nil {
		return local.Record{}, err
	}
	delete(d.expires, string(key))
	if text, ok := r.Text("expires"); ok && text != "" {
		at, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			return local.Record{}, fmt.Errorf("record %d: field \"expires\" is not a time such as 2030-01-31T15:04:05Z", r.Number)
		}
		d.expires[string(key)] = at
	}
	return local.Record{Key: key, Value: value}, nil
}

// fieldBytes returns the bytes of a field. They are those of NAME_hex or NAME_base64 if the record has one of them, and
// else the text of the field itself, which may be only the display form of the same bytes.
func fieldBytes(r importer.Record, name string) (b []byte, err error) {
	for _, encoded := range []struct {
		suffix, name string
		decode       func(string) ([]byte, error)
	}{
		{"_hex", "hexadecimal", hex.DecodeString},
		{"_base64", "base64", base64.StdEncoding.DecodeString},
	} {
		field := name + encoded.suffix
		if text, ok := r.Text(field); ok {
			if b, err = encoded.decode(text); err != nil {
				err = fmt.Errorf("record %d: field %q is not %s", r.Number, field, encoded.name)
			}
			return b, err
		}
	}
	text, ok := r.Text(name)
	if !ok {
		err = fmt.Errorf("record %d: no field %q (without --data-key a record has a key and a value)", r.Number, name)
	}
	return []byte(text), err
}
