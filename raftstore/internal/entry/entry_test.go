package entry

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"testing"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/testutil/codectest"
)

func samples() []*Batch {
	return []*Batch{
		{Kind: KindBatch},
		{Kind: KindBatch, Term: 7, Base: 1 << 40, Bounds: 3, TS: hlc.Max, Closed: 1},
		{
			Kind: KindBatch, Term: 1, TS: 5, Closed: 4,
			Local: []LocalWrite{{Suffix: []byte("s"), Value: []byte("v")}, {Suffix: []byte("gone")}},
			Data: []DataWrite{
				{Key: []byte("k"), Value: []byte("v")}, {Key: []byte("e"), Value: []byte{}},
				{Key: []byte("d"), Delete: true}, {Key: []byte("t"), Value: []byte("x"), Expires: 99},
			},
		},
		{Kind: KindSplit, TS: 9, Closed: 9, Payload: []byte("two descriptors")},
		{Kind: KindReplicas, TS: 9, Payload: []byte("a descriptor")},
		{
			Kind: KindSplit, Term: 1, TS: 5, Closed: 4, Payload: []byte("two descriptors"),
			Local:   []LocalWrite{{Suffix: []byte("m"), Value: []byte("v")}},
			Data:    []DataWrite{{Key: []byte("k"), Value: []byte("v"), TS: 3}, {Key: []byte("d"), Delete: true, TS: 4}},
			Records: []RecordWrite{{Key: []byte("tk1"), Value: []byte("v")}, {Key: []byte("gone")}},
		},
		{Kind: KindBatch, TS: 9, Data: []DataWrite{{Key: []byte("k"), Delete: true}}, Sweep: &Sweep{Bytes: 300, Left: Expiries{10, 11, 12}}},
		{Kind: KindBatch, TS: 9, Records: []RecordWrite{{Key: []byte("p"), Value: []byte("v")}}},
		{Kind: KindBatch, TS: 9, Data: []DataWrite{{Key: []byte("k"), Delete: true}, {Key: []byte("k"), Delete: true}}, Cuts: []Cut{{}, {Data: 1}}},
	}
}

var decoder = codectest.Decoder{
	Name: "batch entry",
	Samples: func() (out [][]byte) {
		for _, e := range samples() {
			out = append(out, Append(nil, e))
		}
		return out
	},
	Recode: func(b []byte) ([]byte, error) {
		e, err := Decode(b)
		if err != nil {
			return nil, err
		}
		return Append(nil, e), nil
	},
}

func TestDecode(t *testing.T) { codectest.Test(t, decoder) }

func FuzzBatchEntry(f *testing.F) { codectest.Fuzz(f, decoder) }

func TestEntryRoundTrip(t *testing.T) {
	for i, e := range samples() {
		data := Append(nil, e)
		got, err := Decode(data)
		if err != nil {
			t.Fatal(err)
		}
		if len(e.Payload) == 0 {
			got.Payload = nil
		}
		if !reflect.DeepEqual(got, e) {
			t.Fatalf("entry %d: %+v came back as %+v", i, e, got)
		}
		if kind := KindOf(data); kind != e.Kind {
			t.Fatalf("entry %d has kind %d, not %d", i, kind, e.Kind)
		}
	}
	if KindOf(nil) != KindBatch {
		t.Fatal("an entry without data is no batch")
	}
}

// The encoding is in the logs of stores, so it must stay the same to the byte (docs/internals/format.md, "Batch entries").
func TestEncoding(t *testing.T) {
	got := Append(nil, &Batch{
		Kind: KindSplit, Term: 7, Base: 300, Bounds: 3, TS: 0x0102, Closed: 1,
		Local:   []LocalWrite{{Suffix: []byte("s"), Value: []byte("v")}},
		Data:    []DataWrite{{Key: []byte("k"), Value: []byte("v"), Expires: 9}, {Key: []byte("d"), Delete: true}},
		Payload: []byte("p"),
	})
	want := []byte("\x01\x02\x07\xac\x02\x03" + "\x00\x00\x00\x00\x00\x00\x01\x02" + "\x00\x00\x00\x00\x00\x00\x00\x01" +
		"\x01\x01s\x01v" + "\x02" + "\x02\x01k\x00\x00\x00\x00\x00\x00\x00\x09\x01v" + "\x01\x01d" + "\x01p")
	if !bytes.Equal(got, want) {
		t.Fatalf("got  %x\nwant %x", got, want)
	}
}

// One allocation suffices for an entry, since SizeBound is an upper bound.
func TestAppendAllocatesOnce(t *testing.T) {
	for i, e := range samples() {
		if n := len(Append(nil, e)); !e.needsFormat2() && n > e.SizeBound() {
			t.Errorf("entry %d takes %d bytes, the bound is %d", i, n, e.SizeBound())
		}
	}
}

// A list's length is checked against the remaining input before anything is allocated.
func TestDecodeChecksLengthsBeforeItAllocates(t *testing.T) {
	e := Append(nil, &Batch{Kind: KindBatch})
	head := e[:len(e)-3]
	huge := binary.AppendUvarint(bytes.Clone(head), 1<<40)
	if _, err := Decode(huge); !errors.Is(err, ErrShort) {
		t.Fatalf("got %v", err)
	}
}

// A decoder keeps its first error, and reads only zeros after it.
func TestDecoderKeepsTheFirstError(t *testing.T) {
	d := NewDecoder([]byte{2, 1, 1, 1, 1, 1, 1, 1, 1, 1})
	d.Format("sample", 1)
	first := d.Err()
	if first == nil || first.Error() != "raftstore: sample has format 2, this version reads 1" {
		t.Fatalf("got %v", first)
	}
	if d.Byte() != 0 || d.Uvarint() != 0 || d.Uint64() != 0 || d.Count(1) != 0 || d.Bytes() != nil || d.Len() != 0 {
		t.Error("there are values after an error")
	}
	if err := d.End("sample"); err != first {
		t.Errorf("the error became %v", err)
	}
}

// TestFormat2 pins the second format to the byte, too.
func TestFormat2(t *testing.T) {
	got := Append(nil, &Batch{
		Kind: KindBatch, Term: 7, Base: 300, Bounds: 3, TS: 0x0102, Closed: 1,
		Data:    []DataWrite{{Key: []byte("k"), Value: []byte("v"), TS: 8}},
		Records: []RecordWrite{{Key: []byte("tk"), Value: []byte("r")}, {Key: []byte("x")}},
	})
	want := []byte("\x02\x01\x07\xac\x02\x03" + "\x00\x00\x00\x00\x00\x00\x01\x02" + "\x00\x00\x00\x00\x00\x00\x00\x01" +
		"\x02" + "\x02\x0e\x01\x04\x01k\x00\x00\x00\x00\x00\x00\x00\x08\x01v" + "\x03\x09\x02\x02tk\x01r\x01x\x00")
	if !bytes.Equal(got, want) {
		t.Fatalf("got  %x\nwant %x", got, want)
	}
}

// Parts would panic on such an entry.
func TestCutsOutsideTheListsAreRefused(t *testing.T) {
	for _, cuts := range [][]Cut{{{Data: 2}}, {{Records: 1}}, {{Data: 1}, {}}} {
		e := &Batch{Kind: KindBatch, TS: 9, Data: []DataWrite{{Key: []byte("k")}}, Cuts: cuts}
		if _, err := Decode(Append(nil, e)); err == nil {
			t.Errorf("the cuts %v were accepted", cuts)
		}
	}
}

// TestUnknownContentIsRefused (rule R5): a replica that took a merge for a change of its descriptor, or left out a
// section, would differ from the others from then on.
func TestUnknownContentIsRefused(t *testing.T) {
	head := func(format, kind byte) []byte {
		return append([]byte{format, kind, 1, 1, 1}, make([]byte, 16)...)
	}
	for name, data := range map[string][]byte{
		"format":             append(head(3, 1), 0),
		"kind":               append(head(2, 5), 0),
		"kind 0":             append(head(1, 0), 0, 0, 0),
		"section":            append(head(2, 1), 1, 8, 1, 'x'),
		"flag 4 in format 1": append(head(1, 1), 0, 1, 4, 1, 'k', 0, 0, 0, 0, 0, 0, 0, 1, 1, 'v', 0),
		"flag 8 in format 2": append(head(2, 1), 1, 2, 6, 1, 8, 1, 'k', 1, 'v'),
	} {
		var unknown *UnknownEntryError
		if _, err := Decode(data); !errors.As(err, &unknown) {
			t.Errorf("unknown %s: got %v", name, err)
		}
	}
	if _, err := Decode(append(head(2, 1), 2, 2, 1, 0, 2, 1, 0)); err == nil {
		t.Error("an entry with the same section twice was accepted")
	}
}
