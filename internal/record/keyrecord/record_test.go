package keyrecord

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/codectest"
)

func samples() []*Record {
	return []*Record{
		{Kind: Task, Key: []byte("k"), ID: []byte("ticket"), Due: 17, Revision: 300, Body: []byte("call")},
		{Kind: Exclusive, Key: []byte{}, Revision: 1},
		{Kind: Progress, Key: []byte("a"), ID: []byte("job"), Revision: 2, Pieces: []Piece{
			{Span: keys.Span{Start: []byte("a"), End: []byte("f")}, Data: []byte("c")}, {Span: keys.Span{Start: []byte("m")}},
		}, Body: []byte("b")},
	}
}

// recode decodes a key and a value that are joined as two fields, because a Decoder of codectest has one input.
func recode(b []byte) ([]byte, error) {
	d := wire.NewReader(b, errShort)
	key, value := d.Bytes(), d.Bytes()
	if err := end(&d, "pair"); err != nil {
		return nil, err
	}
	r, err := Decode(key, value)
	if err != nil {
		return nil, err
	}
	return join(r), nil
}

func join(r *Record) []byte {
	return wire.AppendBytes(wire.AppendBytes(nil, r.EncodeKey()), r.EncodeValue())
}

var decoder = codectest.Decoder{
	Name: "key record",
	Samples: func() (out [][]byte) {
		for _, r := range samples() {
			out = append(out, join(r))
		}
		return out
	},
	Recode: recode,
}

func TestDecode(t *testing.T) { codectest.Test(t, decoder) }

func FuzzKeyRecord(f *testing.F) { codectest.Fuzz(f, decoder) }

// The encoding is in the engines of stores, so it must stay the same to the byte (docs/internals/format.md, "Key records").
func TestEncoding(t *testing.T) {
	r := samples()[0]
	if got, want := r.EncodeKey(), []byte("tk\x00\x00\x00\x00\x00\x00\x00\xf8ticket"); !bytes.Equal(got, want) {
		t.Errorf("key %x, want %x", got, want)
	}
	if got, want := r.EncodeValue(), []byte("\x01\x00\x00\x00\x00\x00\x00\x00\x11\xac\x02\x00\x04call"); !bytes.Equal(got, want) {
		t.Errorf("value %x, want %x", got, want)
	}
}

// Records sort as their keys do, whatever their ids are, and Spans has exactly those of its keys.
func TestRecordsLieWithTheirKeys(t *testing.T) {
	all := [][]byte{{}, {0}, {0, 0}, []byte("a"), []byte("a\x00"), []byte("abcdefgh"), []byte("abcdefgh\x00"), []byte("abcdefghi"), []byte("a\xff"), []byte("b"), {0xff}, bytes.Repeat([]byte{0xff}, 9)}
	ids := [][]byte{nil, {0}, bytes.Repeat([]byte{0xff}, 20)}
	var last []byte
	for _, k := range all {
		for _, id := range ids {
			e := EncodeKey(Task, k, id)
			if bytes.Compare(last, e) >= 0 {
				t.Errorf("the record %x of key %x does not follow the one before", e, k)
			}
			last = e
		}
	}
	for i, start := range all {
		for _, end := range append(slices.Clone(all[i+1:]), nil) {
			span := keys.Span{Start: start, End: end}
			for _, k := range all {
				for _, id := range ids {
					in := 0
					for _, s := range Spans(span) {
						if s.Contains(EncodeKey(Task, k, id)) {
							in++
						}
					}
					if want := span.Contains(k); (in == 1) != want || in > 1 {
						t.Errorf("the record of %x is in %d spans of [%x, %x)", k, in, start, end)
					}
				}
			}
		}
	}
}

// TestCut: the parts have together what the record had, each with its own side of the key.
func TestCut(t *testing.T) {
	at := func(key string) []byte {
		return (&Frontier{Next: []byte(key), Visited: 7, Changed: 5, Failed: 1}).Encode()
	}
	span := func(start, end string) keys.Span { return keys.Span{Start: []byte(start), End: []byte(end)} }
	done, fresh := &Frontier{Visited: 7, Changed: 5, Failed: 1}, func(key string) []byte { return (&Frontier{Next: []byte(key)}).Encode() }
	r := &Record{Kind: Progress, Key: []byte("a"), ID: []byte("job"), Revision: 2, Pieces: []Piece{
		{Span: span("a", "h"), Data: at("d")}, {Span: span("m", "z"), Data: at("m")},
	}}
	for _, c := range []struct {
		key         string
		left, right []Piece
	}{
		{"c", []Piece{{span("a", "c"), done.Encode()}}, []Piece{{span("c", "h"), fresh("d")}, r.Pieces[1]}},
		{"f", []Piece{{span("a", "f"), at("d")}}, []Piece{{span("f", "h"), fresh("f")}, r.Pieces[1]}},
		{"k", r.Pieces[:1], r.Pieces[1:]},
		{"n", []Piece{r.Pieces[0], {span("m", "n"), at("m")}}, []Piece{{span("n", "z"), fresh("n")}}},
	} {
		if !r.Crosses([]byte(c.key)) {
			t.Errorf("a split at %s does not cross the record", c.key)
		}
		left, right, err := r.Cut([]byte(c.key))
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(left.Pieces, c.left) || !reflect.DeepEqual(right.Pieces, c.right) {
			t.Errorf("cut at %s into\n%q\n%q, want\n%q\n%q", c.key, left.Pieces, right.Pieces, c.left, c.right)
		}
		if !bytes.Equal(left.Key, r.Key) || !bytes.Equal(right.Key, right.Pieces[0].Span.Start) {
			t.Errorf("cut at %s: the parts belong to %q and %q", c.key, left.Key, right.Key)
		}
		if left.Revision != r.Revision || right.Revision != r.Revision {
			t.Error("a cut changed the revision")
		}
	}
	for _, key := range []string{"a", "z"} {
		if r.Crosses([]byte(key)) {
			t.Errorf("a split at %s crosses the record", key)
		}
	}
}

var frontierDecoder = codectest.Decoder{
	Name: "frontier",
	Samples: func() [][]byte {
		return [][]byte{
			(&Frontier{}).Encode(), (&Frontier{Next: []byte{}}).Encode(), (&Frontier{Next: []byte("k"), Visited: 300, Changed: 2, Failed: 1}).Encode(),
			(&Frontier{Done: 1}).Encode(), (&Frontier{Next: []byte("k"), Visited: 300, Done: 1 << 60, Late: 200}).Encode(),
		}
	},
	Recode: func(b []byte) ([]byte, error) {
		f, err := DecodeFrontier(b)
		return f.Encode(), err
	},
}

func TestDecodeFrontier(t *testing.T) { codectest.Test(t, frontierDecoder) }

func FuzzFrontier(f *testing.F) { codectest.Fuzz(f, frontierDecoder) }

// A frontier without a timestamp keeps the first format, which nodes without triggers read (rule R6).
func TestFrontierEncoding(t *testing.T) {
	for want, f := range map[string]Frontier{
		"\x01\x00\x01k\x07\x05\x01":                                    {Next: []byte("k"), Visited: 7, Changed: 5, Failed: 1},
		"\x02\x00\x00\x00\x00\x00\x00\x01\x02\x03\x01\x00\x07\x05\x01": {Visited: 7, Changed: 5, Failed: 1, Done: 0x102, Late: 3},
	} {
		if got := f.Encode(); string(got) != want {
			t.Errorf("%+v is %x, want %x", f, got, want)
		}
		if got, err := DecodeFrontier([]byte(want)); err != nil || !reflect.DeepEqual(got, f) {
			t.Errorf("%x is %+v, %v; want %+v", want, got, err, f)
		}
	}
	if f, err := DecodeFrontier([]byte("\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00")); err == nil {
		t.Errorf("the second format without a timestamp is %+v", f)
	}
}

// Both sides of a split go on at the frontier's timestamp, and the counts stay with the left one.
func TestCutKeepsTheTimestamp(t *testing.T) {
	whole := Frontier{Visited: 7, Done: 100, Late: 2}
	left, right, err := cutFrontier(whole.Encode(), []byte("m"))
	if err != nil || !bytes.Equal(left, whole.Encode()) || !bytes.Equal(right, (&Frontier{Done: 100}).Encode()) {
		t.Errorf("cut into %x and %x, %v", left, right, err)
	}
}
