package operators

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/record/packed"
)

// batchesOf packs the sample of flights into batches, ordered by the keys of each origin. valueOf encodes the values:
// as JSON, or in a fixed layout.
func batchesOf(tb testing.TB, valueOf func(flights.Record) []byte) (batches [][]byte, records int) {
	tb.Helper()
	byKey := sortedFlights(tb)
	var b []byte
	for _, f := range byKey {
		b = packed.Append(b, f.key, valueOf(f.record), 1<<40, 0)
		if len(b) >= 64<<10 {
			batches, b = append(batches, b), nil
		}
	}
	return append(batches, b), len(byKey)
}

// fixedLayout is the layout of the values that fixedValue returns.
const fixedLayout = "delay:i16@0,distance:u32@4"

func fixedValue(r flights.Record) []byte {
	b := make([]byte, 8)
	binary.LittleEndian.PutUint16(b, uint16(int16(r.Delay)))
	binary.LittleEndian.PutUint32(b[4:], uint32(r.Distance))
	return b
}

func BenchmarkQuery(b *testing.B) {
	json, n := batchesOf(b, flights.Value)
	fixed, _ := batchesOf(b, fixedValue)
	full := []string{"count()", "mean(delay)", "p95(delay)"}
	origin := []string{"origin"}
	for _, c := range []struct {
		name    string
		q       Query
		batches [][]byte
	}{
		{"count", Query{}, json},
		{"json/count", Query{Key: "origin/date/seq", GroupBy: origin}, json},
		{"json/full", Query{Key: "origin/date/seq", GroupBy: origin, Aggregates: full}, json},
		{"json/where", Query{Key: "origin/date/seq", Where: "delay > 15", GroupBy: origin, Aggregates: full}, json},
		{"json/destination", Query{Where: "distance > 500 and delay > 15", GroupBy: []string{"destination"}, Aggregates: full}, json},
		{"json/date", Query{GroupBy: []string{"date"}}, json},
		{"json/month", Query{GroupBy: []string{"date[0:7]"}}, json},
		{"json/topk", Query{Key: "origin/date/seq", GroupBy: origin, Aggregates: []string{"topk(destination, 10)"}}, json},
		{"json/topk many", Query{Aggregates: []string{"topk(key, 10)"}}, json},
		{"fixed/sum", Query{Layout: fixedLayout, Aggregates: []string{"sum(delay)"}}, fixed},
		{"fixed/full", Query{Key: "origin/date/seq", Layout: fixedLayout, GroupBy: origin, Aggregates: full}, fixed},
		{"fixed/where", Query{Key: "origin/date/seq", Layout: fixedLayout, Where: "delay > 15", GroupBy: origin, Aggregates: full}, fixed},
		{"fixed/all", Query{Key: "origin/date/seq", Layout: fixedLayout, GroupBy: origin, Aggregates: []string{"variance(delay)", "min(delay)", "max(delay)", "distinct(distance)"}}, fixed},
	} {
		c.q.Notes = true // as clients do
		p, err := newPlan(&c.q)
		if err != nil {
			b.Fatal(err)
		}
		b.Run(c.name+"/records", func(b *testing.B) {
			acc := newAccumulator(p)
			timeBatches(b, len(c.batches), n, func(i int) error { return acc.Add(b.Context(), c.batches[i]) })
		})
		b.Run(c.name+"/columns", func(b *testing.B) {
			var blocks []*columns.Block
			for _, batch := range c.batches {
				blocks = append(blocks, blockOf(b, p, batch))
			}
			acc := newAccumulator(p)
			timeBatches(b, len(blocks), n, func(i int) error { return acc.AddBlock(b.Context(), blocks[i]) })
		})
	}
}

// timeBatches reports the time per record. A batch takes some ten microseconds, so other load on the machine rarely
// disturbs it. The sum of the shortest times of all batches is the cost of the query itself.
func timeBatches(b *testing.B, batches, records int, add func(batch int) error) {
	least := make([]time.Duration, batches)
	b.ReportAllocs()
	for b.Loop() {
		for i := range batches {
			began := time.Now()
			if err := add(i); err != nil {
				b.Fatal(err)
			}
			if took := time.Since(began); least[i] == 0 || took < least[i] {
				least[i] = took
			}
		}
	}
	sum := time.Duration(0)
	for _, d := range least {
		sum += d
	}
	b.ReportMetric(float64(sum.Nanoseconds())/float64(records), "least-ns/record")
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(records), "ns/record")
}

func BenchmarkCompile(b *testing.B) {
	q := Query{
		Key: "origin/date/seq", Where: "delay > 15 and destination in ['JFK', 'LAX']", GroupBy: []string{"origin"},
		Aggregates: []string{"count()", "mean(delay)", "p95(delay)"},
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := newPlan(&q); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkEncode(b *testing.B) {
	batches, _ := batchesOf(b, flights.Value)
	p, err := newPlan(&Query{Key: "origin/date/seq", GroupBy: []string{"origin"}, Aggregates: []string{"count()", "mean(delay)", "p95(delay)"}})
	if err != nil {
		b.Fatal(err)
	}
	acc := newAccumulator(p)
	for _, batch := range batches {
		if err := acc.Add(b.Context(), batch); err != nil {
			b.Fatal(err)
		}
	}
	var encoded []byte
	b.Run("encode", func(b *testing.B) {
		for b.Loop() {
			if encoded, err = acc.Encode(); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(len(encoded)), "bytes")
	})
	b.Run("merge", func(b *testing.B) {
		for b.Loop() {
			if err := newAccumulator(p).Merge(encoded); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkList searches a list of 100 short texts to its end.
func BenchmarkList(b *testing.B) {
	record := `{"tags":["first"` + strings.Repeat(`,"other"`, 99) + `]}`
	for _, source := range []string{"'x' in tags", "size(tags)"} {
		s := new(schema)
		c, err := compile(source, s)
		if err != nil {
			b.Fatal(err)
		}
		b.Run(source, func(b *testing.B) {
			f := frameOf(s, "", record)
			b.SetBytes(int64(len(record)))
			b.ReportAllocs()
			for b.Loop() {
				f.single(c.expr)
			}
		})
	}
}
