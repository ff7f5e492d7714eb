package soak

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
)

const (
	recordBytes = 1000 // key and value
	keyBytes    = 16
	// queryWithin only ends a query that hangs.
	queryWithin = 6 * time.Hour
)

func appendHex(dst []byte, x uint64) []byte {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], x)
	return hex.AppendEncode(dst, b[:])
}

// amount is the field that tells the revisions of record n apart.
func amount(n, revision int64) int64 { return int64(load.Scramble(uint64(n))%1000) + 1000*revision }

// generator derives records from their numbers. A key or value is valid until the next one is made.
type generator struct {
	text []byte // values are padded with a piece of it
	k, v []byte
}

func newGenerator() *generator {
	g := &generator{}
	for i := range uint64(1 << 16) {
		g.text = appendHex(g.text, load.Scramble(i))
	}
	return g
}

func (g *generator) key(n int64) []byte {
	g.k = appendHex(g.k[:0], load.Scramble(uint64(n)))
	return g.k
}

func (g *generator) value(n, revision int64) []byte {
	v := strconv.AppendInt(append(g.v[:0], `{"n":`...), n, 10)
	v = strconv.AppendInt(append(v, `,"amount":`...), amount(n, revision), 10)
	v = append(v, `,"text":"`...)
	text := g.text[load.Scramble(uint64(n+revision))%uint64(len(g.text)-recordBytes):]
	g.v = append(append(v, text[:recordBytes-keyBytes-len(v)-2]...), `"}`...)
	return g.v
}

// totals are the aggregates that a query over a keyspace must return.
type totals struct{ count, numbers, amounts int64 }

// add counts a record that is written (sign 1), or one that is replaced or deleted (sign -1).
func (t *totals) add(sign, n, revision int64) {
	t.count += sign
	t.numbers += sign * n
	t.amounts += sign * amount(n, revision)
}

// check runs the query and compares its answer with t.
func (t totals) check(ctx context.Context, db *client.DB, keyspace string) error {
	ctx, cancel := context.WithTimeout(ctx, queryWithin)
	defer cancel()
	r, err := db.Query(ctx, db.Keyspace(keyspace).All(), client.Query{Aggregates: []string{"count()", "sum(n)", "sum(amount)"}})
	if err != nil {
		return fmt.Errorf("querying %s: %w", keyspace, err)
	}
	return t.compare(keyspace, r)
}

func (t totals) compare(keyspace string, r *client.QueryResult) error {
	want := []any{t.count, t.numbers, t.amounts}
	if t.count == 0 && r.Records == 0 || len(r.Rows) == 1 && slices.Equal(r.Rows[0], want) {
		return nil
	}
	return fmt.Errorf("%w: count and sums of %s are %v, not %v", ErrWrongAnswer, keyspace, r.Rows, want)
}
