package changelog

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

func TestIndex(t *testing.T) {
	const keyCount, versions = 4000, 3
	change := func(key, version int) *locuspb.Change {
		c := &locuspb.Change{Key: fmt.Appendf(nil, "k%05d", key), Timestamp: uint64(255 + version), Deleted: version == key%5}
		if !c.Deleted {
			c.Value, c.Previous = bytes.Repeat([]byte{byte(key)}, 1000), []byte{}
		}
		return c
	}
	var batch []byte
	for _, i := range rand.Perm(keyCount * versions) {
		c := change(i/versions, i%versions)
		plain := proto.CloneOf(c)
		plain.Previous = nil
		batch = Append(Append(Append(batch, Entry{Change: plain}), Entry{Change: c}), Entry{Record: true, Change: c})
	}
	dir := t.TempDir()
	x, err := Build(t.Context(), dir, func(add func(Entry) error) error {
		for e, err := range Read(batch) {
			if err != nil {
				return err
			}
			if err := add(e); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	n := 100 * versions
	for c, err := range x.Changes(keys.Span{Start: []byte("k00100"), End: []byte("k03000")}) {
		if want := change(n/versions, n%versions); err != nil || !proto.Equal(c, want) {
			t.Fatalf("got %.80v, %v; want %.80v", c, err, want)
		}
		n++
	}
	if n != 3000*versions {
		t.Errorf("the changes end at %d", n)
	}
	n = 0
	for c, err := range x.Records(keys.Span{}) {
		if err != nil || c.Deleted || c.Timestamp != 255+versions-1 {
			t.Fatalf("got %.80v, %v; want a last version", c, err)
		}
		n++
	}
	if n != keyCount*4/5 {
		t.Errorf("got %d key records, want %d", n, keyCount*4/5)
	}
	used, _ := os.ReadDir(dir)
	x.Close()
	if left, _ := os.ReadDir(dir); len(used) == 0 || len(left) > 0 {
		t.Errorf("the index had the files %v, and left %v", used, left)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(Append(nil, Entry{Change: &locuspb.Change{Key: []byte("k"), Value: []byte("v"), Timestamp: 7}}))
	f.Add([]byte{changeTag})
	f.Fuzz(func(t *testing.T, batch []byte) {
		for e, err := range Read(batch) {
			if err != nil {
				return
			}
			for again, err := range Read(Append(nil, e)) {
				if err != nil || again.Record != e.Record || !proto.Equal(again.Change, e.Change) {
					t.Fatalf("%v was read again as %v, %v", e, again, err)
				}
			}
		}
	})
}
