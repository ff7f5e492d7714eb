package soak

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/load"
)

// documents makes records that compress about as well as real JSON. It holds bodies with fixed field names, random ids,
// and words of Zipf's distribution. There are so many that a block of the engine rarely has one twice.
type documents [][]byte

func newDocuments() documents {
	r := rand.New(rand.NewPCG(1, 2))
	words := make([]string, 5000)
	for i := range words {
		for range 3 + r.IntN(7) {
			words[i] += string('a' + r.Int32N(26))
		}
	}
	zipf := rand.NewZipf(r, 1.3, 2, uint64(len(words)-1))
	word := func() string { return words[zipf.Uint64()] }
	d := make(documents, 8192)
	for i := range d {
		for name := range strings.FieldsSeq("customer seller product payment shipment") {
			d[i] = fmt.Appendf(d[i], `,%q:{"id":"%016x","name":%q,"updated_at":%d}`, name, r.Uint64(), word(), 17e8+r.IntN(1e8))
		}
		d[i] = append(d[i], `,"text":"`...)
		for len(d[i]) < recordBytes {
			d[i] = append(append(d[i], word()...), ' ')
		}
	}
	return d
}

func (documents) key(n int64) []byte {
	return appendHex(make([]byte, 0, keyBytes), load.Scramble(uint64(n)))
}

// value overwrites buf with a revision of record n.
func (d documents) value(buf []byte, n, revision int64) []byte {
	v := strconv.AppendInt(append(buf[:0], `{"n":`...), n, 10)
	v = strconv.AppendInt(append(v, `,"amount":`...), amount(n, revision), 10)
	body := d[load.Scramble(uint64(n+revision))%uint64(len(d))]
	return append(append(v, body[:recordBytes-keyBytes-len(v)-2]...), `"}`...)
}

func TestDocumentsCompressLikeRealJSON(t *testing.T) {
	const blocks, perBlock = 100, 7
	d, compressed := newDocuments(), 0
	for i := range int64(blocks) {
		var block []byte
		for n := i * perBlock; n < (i+1)*perBlock; n++ {
			value := d.value(nil, n, 0)
			require.True(t, json.Valid(value))
			block = append(append(block, d.key(n)...), value...)
		}
		require.Len(t, block, perBlock*recordBytes)
		compressed += len(s2.EncodeSnappy(nil, block))
	}
	require.InDelta(t, 0.55, float64(compressed)/(blocks*perBlock*recordBytes), 0.02)
}
