package httpdoor

import (
	"bytes"
	"cmp"
	"encoding/json"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/text/recordtext"
	"github.com/locuskv/locus/server/doors"
)

const jsonType = "application/json"

// record is a record in an answer. It has the fields of a line of a scan, but a value in UTF-8 is always text.
type record struct {
	Key         string  `json:"key,omitempty"`
	KeyBase64   []byte  `json:"key_base64,omitempty"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
	Timestamp   string  `json:"timestamp,omitempty"` // empty for the write of a dry run
	Expires     string  `json:"expires,omitempty"`
}

func recordOf(item client.Item) record {
	var r record
	if item.Timestamp != 0 {
		r.Timestamp = item.Timestamp.String()
	}
	if r.Key = recordtext.Printable(item.Key); r.Key != string(item.Key) {
		r.Key, r.KeyBase64 = "", item.Key
	}
	r.Value, r.ValueBase64 = textOrBytes(item.Value)
	if item.Expires != 0 {
		r.Expires = string(recordtext.AppendExpiry(nil, hlc.Timestamp(item.Expires)))
	}
	return r
}

// textOrBytes returns a value as text if it is UTF-8, and otherwise as it is. Both results are nil if the value is.
func textOrBytes(value []byte) (*string, []byte) {
	if value == nil || !utf8.Valid(value) {
		return nil, value
	}
	return new(string(value)), nil
}

// appendJSON appends a value, without a line end. REQUIRES: encoding/json can encode it.
func appendJSON(dst []byte, value any) []byte {
	buffer := bytes.NewBuffer(dst)
	e := json.NewEncoder(buffer)
	e.SetEscapeHTML(false)
	if err := e.Encode(value); err != nil {
		panic(err)
	}
	return bytes.TrimSuffix(buffer.Bytes(), []byte("\n"))
}

// openArray appends an object, which must have a field, and leaves it open behind the beginning of one more field, an array.
func openArray(dst []byte, object any, name string) []byte {
	dst = appendJSON(dst, object)
	return append(dst[:len(dst)-1], `,"`+name+`":[`...)
}

// writeJSON answers with a short value.
func writeJSON(w http.ResponseWriter, value any) {
	text, ready := value.(encoded)
	if !ready {
		text = appendJSON(nil, value)
	}
	text = append(text, '\n')
	w.Header().Set("Content-Type", jsonType)
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	_, _ = w.Write(text) // a client that has gone needs no answer
}

// respond answers a request that has succeeded with a value, and returns the error of one that has not.
func respond(w http.ResponseWriter, value any, err error) error {
	if err == nil {
		writeJSON(w, value)
	}
	return err
}

// encoded is valid JSON, which writeJSON sends as it is.
type encoded []byte

// recordOrNull returns the record of an item, or nil if it has no value.
func recordOrNull(item client.Item) any {
	if item.Value == nil {
		return nil
	}
	return recordOf(item)
}

// writeList answers with an object that has the fields of head, and an array with what show returns for each element.
func writeList[T any](w http.ResponseWriter, r *http.Request, head any, name string, list []T, show func(T) any) {
	out := &lines{w: w, r: r, kind: jsonType, part: openArray(nil, head, name)}
	for i, each := range list {
		if i > 0 {
			out.part = append(out.part, ',')
		}
		out.part = appendJSON(out.part, show(each))
		out.send(partBytes)
	}
	out.part = append(out.part, "]}\n"...)
	out.end()
}

const (
	// maxReadBytes bounds the values that a multi-get or a transaction reads.
	maxReadBytes = 32 << 20
	// keysAtOnce is how many keys are read before the size of their values is counted.
	keysAtOnce = 32
)

// reads counts the values that one request has read against maxReadBytes, and against the memory of all requests.
type reads struct {
	pool  *share.Pool
	by    share.Claimant
	bytes int64
}

func (d *Door) readsOf(r *http.Request) *reads {
	return &reads{pool: d.bodies.pool, by: doors.ClaimantOf(CallerOf(r))}
}

// readAll reads keys with get, a few at a time.
func readAll[K any](r *reads, keys []K, get func([]K) ([]client.Item, error)) ([]client.Item, error) {
	all := make([]client.Item, 0, len(keys))
	for some := range slices.Chunk(keys, keysAtOnce) {
		items, err := get(some)
		if err != nil {
			return nil, err
		}
		if err := r.count(items...); err != nil {
			return nil, err
		}
		all = append(all, items...)
	}
	return all, nil
}

// collect returns the items of a scan. The list is not nil.
func (r *reads) collect(scan iter.Seq2[client.Item, error]) ([]client.Item, error) {
	all := []client.Item{}
	for item, err := range scan {
		if err := cmp.Or(err, r.count(item)); err != nil {
			return nil, err
		}
		all = append(all, item)
	}
	return all, nil
}

func (r *reads) count(items ...client.Item) error {
	size := lists.Sum(items, func(item client.Item) int64 { return int64(len(item.Value)) })
	switch {
	case r.bytes+size > maxReadBytes:
		return exceeds("the values that the request reads are larger than the limit of %d bytes; nothing was done", maxReadBytes)
	case r.pool.Take(r.by, size) != nil:
		return errBusy
	}
	r.bytes += size
	return nil
}

// release gives back the memory of all that was read so far.
func (r *reads) release() {
	r.pool.Give(r.by.Owner, r.bytes)
	r.bytes = 0
}
