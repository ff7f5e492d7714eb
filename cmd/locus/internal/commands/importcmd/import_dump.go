package importcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/locuskv/locus/cmd/locus/internal/files/dump"
	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/keys"
)

// dumpOptions translates the flags for the dump of a database, and refuses those that don't apply to the format. The
// format of the result is empty for other files.
func (o *importOptions) dumpOptions() (dump.Options, error) {
	format := dump.Named(o.format)
	out := dump.Options{Format: format, Table: o.table, Rows: o.rows, Partial: o.partial, Text: o.text, Metadata: o.metadata}
	if err := importer.Format(o.format).Validate(); err != nil && format == "" && !strings.EqualFold(o.format, "parquet") {
		return out, fmt.Errorf(`%w nor "parquet", nor that of a dump: etcd, consul, mongoexport, mongodump or pg_dump`, err)
	}
	switch {
	case o.jsonKeys && o.key != "":
		return out, errors.New("--key and --json-keys both say how keys are made: use one of them")
	case o.jsonKeys:
		out.Keys = dump.JSONKeys
	case o.key != "" && (o.key != "_id" || format == dump.Postgres): // _id is the default of MongoDB, whatever its type is
		out.Keys = dump.NoKeys
	}
	for _, flag := range []struct {
		name         string
		set, applies bool
	}{
		{"table", o.table != "", format == dump.Postgres},
		{"partial", o.partial, format != ""},
		{"json-keys", o.jsonKeys, format != "" && !format.IsKeyValue()},
		{"metadata", o.metadata, format.IsKeyValue()},
		{"key", o.key != "", !format.IsKeyValue()},
		{"text", o.text, format == "" || format == dump.Postgres},
		{"encoding", o.encoding != "", format != dump.MongoDump},
		{"delimiter", o.delimiter != "", format == ""},
		{"quotes", o.quotes != "", format == ""},
		{"escapes", o.escapes, format == ""},
		{"skip", o.skip >= 0, format == ""},
		{"header", len(o.header) > 0, format == ""},
		{"null", len(o.null) > 0, format == ""},
		{"empty-strings", o.empty, format == ""},
		{"types", len(o.types) > 0, format == ""},
	} {
		switch {
		case !flag.set || flag.applies:
		case format == "":
			return out, fmt.Errorf("--%s is for the dump of a database, which needs --format, for example --format pg_dump or --format etcd", flag.name)
		default:
			return out, fmt.Errorf("--%s does not apply to --format %s", flag.name, format)
		}
	}
	return out, nil
}

// unflagged is a dump that is imported without its --format. The zero value stands for any other file.
type unflagged struct {
	format dump.Format
	advice string
}

func detectDump(head []byte) unflagged {
	format, advice := dump.Detect(head)
	return unflagged{format, advice}
}

// explain proposes the flag in an error about the file's keys. Only an export of MongoDB is useful without the flag, so for
// the other formats the proposal replaces the error.
func (u unflagged) explain(err error) error {
	switch u.format {
	case "":
		return err
	case dump.MongoExport:
		return fmt.Errorf("%w; %s", err, u.advice)
	}
	return errors.New(u.advice)
}

// readDump reads one dump and returns its number of records, without those that it has left out.
func readDump(ctx context.Context, r *reading, f *examined, keyer *importer.Keyer) (records int64, err error) {
	l, note := r.load, r.load.noteOf(f.name)
	in, err := f.dump.Open(f.file)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	var objects importer.Objects
	for first := true; ; first = false {
		rec, err := in.Next()
		if err == nil && rec.Unfit == nil && !l.dump.Format.IsKeyValue() {
			var object importer.Record
			if object, rec.Unfit = objects.Record(rec.Number, rec.Value); rec.Unfit == nil && l.dump.Keys == dump.NoKeys {
				rec.Key, err = l.keyOf(keyer, object)
			}
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return records, err
		}
		if first {
			note(f.describeDump(l.dump.Format))
		}
		if err != nil {
			return records, nil
		}
		if rec.Unfit == nil && len(rec.Key) > keys.MaxKeyLen {
			rec.Unfit = fmt.Errorf("the key has %d bytes, but the key size limit is %d", len(rec.Key), keys.MaxKeyLen)
		}
		if rec.Unfit != nil {
			if l.counts.isUnfit() <= listedUnfit {
				note(describeUnfit(rec))
			}
			continue
		}
		l.counts.hasLost(rec.Lost, rec.Key)
		if err := r.add(ctx, keyed{key: rec.Key, value: rec.Value, ambiguous: rec.Ambiguous}); err != nil {
			return records, err
		}
		records++
	}
}

// listedUnfit is the number of records that are named when they are left out. The others are only counted.
const listedUnfit = 100

func describeUnfit(rec dump.Record) string {
	const most = 200 // bytes of the key
	key := ""
	if len(rec.Key) > 0 {
		key = ", key " + output.Printable(rec.Key[:min(len(rec.Key), most)]) + ","
	}
	return fmt.Sprintf("record %d%s is left out: %v", rec.Number, key, rec.Unfit)
}

// describeDump returns the line that tells the user how the file is read.
func (f *examined) describeDump(format dump.Format) string {
	first := string(format)
	if encoding := f.file.Encoding(); encoding != "" {
		first += ", " + encoding
	}
	return strings.Join(append([]string{first}, f.dump.Remarks...), "; ")
}
