package dump

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// etcdReader reads responses to range requests, as "etcdctl get -w json" and the gRPC gateway write them:
//
//	{"header":{...},"kvs":[{"key":"BASE64","value":"BASE64","lease":7},...],"more":true,"count":9}
//
// Fields with a zero value are omitted, so an empty value looks like one that --keys-only has left out.
type etcdReader struct {
	*scanner
	metadata           bool // Options.Metadata
	inResponse, inList bool
	first              bool // no member of the current object or array was read
	hasHeader          bool // the current response has one

	// Totals over all responses so far.
	responses, keys, values, count int64
	limited                        bool
}

var errNotEtcd = errors.New("the file is not what \"etcdctl get --prefix '' -w json\" writes")

func (p *Plan) examineEtcd(in io.Reader) error {
	p.open = func(in io.Reader) next {
		return (&etcdReader{scanner: newScanner(in), metadata: p.options.Metadata}).next
	}
	if !p.options.Metadata {
		p.Remarks = []string{"a second import with --metadata can store the revisions and versions in another keyspace"}
	}
	r := &etcdReader{scanner: newScanner(in)}
	var err error
	for err == nil && (p.options.Rows == 0 || r.keys < p.options.Rows) {
		_, err = r.next()
	}
	switch {
	case errors.Is(err, errTruncated):
		err = p.incomplete("the file is truncated after " + output.Quantity(r.keys, "key"))
	case err != nil && !errors.Is(err, io.EOF):
		return fmt.Errorf("after %s: %w", output.Quantity(r.keys, "key"), err)
	case r.responses == 0:
		return fmt.Errorf("%w: it is empty", errNotEtcd)
	case r.limited || r.count > r.keys:
		err = p.incomplete(fmt.Sprintf("it has %s of %s, as etcdctl writes with --limit or --count-only", output.Count(r.keys), output.Quantity(r.count, "key")))
	default:
		err = nil
	}
	if err == nil && r.keys > 0 && r.values == 0 && !p.options.Metadata {
		return p.incomplete("all values are empty, as etcdctl writes with --keys-only")
	}
	return err
}

func (r *etcdReader) next() (Record, error) {
	for {
		var err error
		switch {
		case r.inList:
			r.inList, err = r.more(r.first, ']')
			r.first = false
			if err == nil && r.inList {
				return r.keyValue()
			}
		case r.inResponse:
			err = r.field()
		default:
			if _, err := r.peek(); err != nil {
				return Record{}, err
			}
			if r.expect('{') != nil {
				return Record{}, errNotEtcd
			}
			r.inResponse = true
			r.first = true
			r.hasHeader = false
			r.responses++
		}
		if err != nil {
			return Record{}, err
		}
	}
}

// field reads the next field of a response, the beginning of its list of keys, or its end.
func (r *etcdReader) field() (err error) {
	if r.inResponse, err = r.more(r.first, '}'); err != nil {
		return err
	}
	if !r.inResponse {
		if !r.hasHeader {
			return errNotEtcd
		}
		return nil
	}
	quoted, _, err := r.value()
	if err != nil {
		return err
	}
	name := string(quoted)
	if err := r.expect(':'); err != nil {
		return err
	}
	if r.first = name == `"kvs"`; r.first {
		r.inList = true
		return r.expect('[')
	}
	value, _, err := r.value()
	if err != nil {
		return err
	}
	switch name {
	case `"header"`:
		r.hasHeader = true
	case `"more"`:
		r.limited = r.limited || string(value) != "false"
	case `"count"`:
		var count json.Number // the gateway writes it as a string
		err := json.Unmarshal(value, &count)
		n, notInteger := count.Int64()
		if err != nil || notInteger != nil {
			return fmt.Errorf("%w: its count is %.40s", errNotEtcd, value)
		}
		r.count += n
	default:
		return fmt.Errorf("%w: it has the field %.40s", errNotEtcd, name)
	}
	return nil
}

// leadingKey matches the key at the beginning of a record of etcd or Consul.
var leadingKey = regexp.MustCompile(`^\{\s*"key"\s*:\s*"([^"\\]*)"`)

func (r *etcdReader) keyValue() (Record, error) {
	text, whole, err := r.value()
	if err != nil {
		return Record{}, err
	}
	if !whole {
		r.keys, r.values = r.keys+1, r.values+1
		rec := Record{Unfit: errTooLong}
		if m := leadingKey.FindSubmatch(text); m != nil {
			rec.Key, _ = base64.StdEncoding.AppendDecode(nil, m[1]) // it only names the record in a message
		}
		return rec, nil
	}
	var kv struct {
		Key, Value []byte
		Lease      json.Number
	}
	if err := json.Unmarshal(text, &kv); err != nil {
		return Record{}, fmt.Errorf("%w: %w", errNotEtcd, err)
	}
	if len(kv.Key) == 0 {
		return Record{}, fmt.Errorf("%w: a record has no key", errNotEtcd)
	}
	r.keys++
	if len(kv.Value) > 0 {
		r.values++
	}
	if r.metadata {
		return metadataOf(kv.Key, text)
	}
	rec := Record{Key: kv.Key, Value: kv.Value}
	if kv.Lease != "" && kv.Lease != "0" {
		rec.Lost = []Property{Lease}
	}
	return rec, nil
}
