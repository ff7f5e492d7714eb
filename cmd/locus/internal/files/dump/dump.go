// Package dump reads the dumps of other databases: etcd, Consul, MongoDB and PostgreSQL.
//
//	Source ── Examine ── Plan ── Open ── Reader ── Record: key and value
//
// The keys and values of etcd and Consul are returned byte for byte. A document of MongoDB or a row of PostgreSQL becomes a
// JSON object, whose key is made of its _id or primary key.
//
// Guarantees: nothing is lost silently. A dump that is known to be incomplete is an error. A record that Locus can't store
// is returned with the reason in Record.Unfit, and the reading continues behind it. Properties that Locus has no place for
// are listed in Record.Lost. The package holds one record of at most maxRecord bytes, and the definitions of the tables
// of a PostgreSQL dump. It never writes to a cluster, and never executes the statements of a dump.
//
// Start reading at Examine.
package dump

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/locuskv/locus/internal/keys"
)

// maxRecord bounds a record as it is written in the dump. It is far above the longest value, because canonical extended
// JSON needs up to ten times the bytes of the stored object.
const maxRecord = 8 << 20

// Options says how to read a dump.
type Options struct {
	Format Format
	// Table chooses a table of a PostgreSQL dump. It may be empty if there is only one.
	Table string
	// Rows is the number of records to read; 0 reads all.
	Rows int64
	// Partial accepts a dump that is known to be incomplete.
	Partial bool
	// Text keeps the values of PostgreSQL as strings.
	Text bool
	// Decoded says that the Source returns UTF-8, whatever encoding a dump of PostgreSQL declares.
	Decoded bool
	// Keys says how documents and rows get their keys.
	Keys Keys
	// Metadata replaces each value of etcd or Consul with a JSON object of the key's other fields, such as its flags.
	Metadata bool
}

// Keys is a way to make the keys of documents and rows.
type Keys int

// The ways to make keys.
const (
	// PlainKeys joins the texts of the identifying fields with '/'. Different records can get the same key.
	PlainKeys Keys = iota
	// JSONKeys uses the JSON of the identifying fields, which differs for different records.
	JSONKeys
	// NoKeys leaves the keys to the caller.
	NoKeys
)

// Source is the decompressed content of a file. Every pass starts at the beginning.
type Source interface {
	// Preview starts a pass before Text.
	Preview() (io.ReadCloser, error)
	// Text starts the last pass.
	Text() (io.ReadCloser, error)
}

// Record is a record of a dump. The caller owns Key. Value is valid until the next call of Reader.Next.
type Record struct {
	// Number counts the records of the file from 1.
	Number int64
	Key    []byte
	Value  []byte
	// Ambiguous says that a record with another identity can have the same key. See Identity.Conflict.
	Ambiguous bool
	// Unfit, if not nil, says why the record can't be stored. Key is then set only if it is known.
	Unfit error
	// Lost lists the properties of the record that are not part of Key and Value.
	Lost []Property
}

// Property is something that a record has in its source, but can't have in Locus.
type Property string

// The properties.
const (
	Lease     Property = "lease"
	Flags     Property = "flags"
	Session   Property = "session"
	Namespace Property = "namespace"
)

// Consequence describes the records that have lost a property. It continues a sentence such as "3 records had".
func (p Property) Consequence() string {
	switch p {
	case Lease:
		return "an etcd lease, and will not expire: the dump does not have its time to live"
	case Flags:
		return "Consul flags, which a second import with --metadata can store in another keyspace"
	case Session:
		return "a lock of a Consul session, which is not imported"
	}
	return "a Consul namespace or partition, which is not part of the key"
}

// Plan says how to read a dump that was examined.
type Plan struct {
	// Remarks tells the user what is imported, and what is not.
	Remarks []string
	// Identity is empty for etcd and Consul, and with NoKeys.
	Identity Identity
	// Whole says that Examine has read the file.
	Whole bool

	options Options
	open    func(io.Reader) next
}

// next returns the next record without its number, or io.EOF after the last.
type next func() (Record, error)

// Examine finds out how to read a dump. It reads those of etcd and PostgreSQL to their end, because the one says there
// whether it is complete, and the other has its primary keys there.
func Examine(s Source, o Options) (*Plan, error) {
	p := &Plan{options: o}
	if o.Metadata {
		p.Remarks = []string{"the metadata is imported instead of the values"}
	}
	switch o.Format {
	case Consul:
		p.open = func(in io.Reader) next { return openConsul(in, o) }
	case MongoExport, MongoDump:
		if o.Keys != NoKeys {
			p.Identity, p.Remarks = Identity{idField}, []string{"the key is " + idField}
		}
		p.open = func(in io.Reader) next { return openMongo(in, o) }
	case Etcd:
		return p, p.preview(s, p.examineEtcd)
	case Postgres:
		return p, p.preview(s, p.examinePostgres)
	default:
		return nil, fmt.Errorf("format %q is not that of a dump", o.Format)
	}
	return p, nil
}

func (p *Plan) preview(s Source, examine func(io.Reader) error) error {
	in, err := s.Preview()
	if err != nil {
		return err
	}
	p.Whole = true
	return errors.Join(examine(in), in.Close())
}

// incomplete refuses a dump that lacks data, unless the user has accepted that.
func (p *Plan) incomplete(why string) error {
	if !p.options.Partial {
		return fmt.Errorf("the dump is incomplete: %s; --partial imports what it has", why)
	}
	p.Remarks = append(p.Remarks, "the dump is incomplete: "+why)
	return nil
}

// Open starts to read the records. The caller must close the reader.
func (p *Plan) Open(s Source) (*Reader, error) {
	in, err := s.Text()
	if err != nil {
		return nil, err
	}
	return &Reader{in: in, next: p.open(in), options: p.options}, nil
}

// Reader reads the records of a dump.
type Reader struct {
	in      io.Closer
	next    next
	options Options
	number  int64
}

// errTruncated says that a file ends where it can't.
var errTruncated = errors.New("the file is truncated")

// Next returns the next record, or io.EOF after the last.
func (r *Reader) Next() (Record, error) {
	if r.options.Rows > 0 && r.number == r.options.Rows {
		return Record{}, io.EOF
	}
	rec, err := r.next()
	if errors.Is(err, io.EOF) || r.options.Partial && errors.Is(err, errTruncated) {
		return Record{}, io.EOF
	}
	r.number++
	if err != nil {
		return Record{}, fmt.Errorf("record %d: %w", r.number, err)
	}
	rec.Number = r.number
	if slices.Contains(rec.Lost, Lease) && !r.options.Partial {
		rec.Unfit = errors.New("it has a lease, whose time to live the dump lacks; --partial imports it as a key that never expires")
	}
	if rec.Unfit == nil && len(rec.Value) > keys.MaxValueLen {
		rec.Unfit = fmt.Errorf("the value has %d bytes, but the value size limit is %d", len(rec.Value), keys.MaxValueLen)
	}
	return rec, nil
}

// Close ends the pass.
func (r *Reader) Close() error { return r.in.Close() }

// errTooLong is the Unfit of a record that was skipped without being decoded.
var errTooLong = fmt.Errorf("it has more than %d bytes in the dump, and the value size limit is %d", maxRecord, keys.MaxValueLen)
