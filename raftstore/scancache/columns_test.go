package scancache

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/raftstore/engine"
)

// In these tests, cell i has the keys that begin with cellKey(i).
const columnCellBytes = 16 << 10

func cellKey(i int) []byte { return []byte{'d', byte(i)} }

func cellsFrom(i int) keys.Span { return keys.Span{Start: cellKey(i), End: cellKey(255)} }

func claimCell(r *Cells, i int) Ticket {
	p := r.Next(cellsFrom(i))
	return r.Claim(&p, cellKey(i+1), Bounds{}, columnCellBytes)
}

func columnOf(size int) []*columns.Column {
	b := columns.NewBuilder([]columns.Field{columns.WholeValue()})
	b.AddRecord(nil, make([]byte, size))
	return b.Finish()
}

func TestK7WritesVoidTickets(t *testing.T) {
	fields, bounds := []columns.Field{columns.Path("a")}, Bounds{From: 5, Expired: 10, Expires: 20}
	for _, when := range []string{"never", "before keeping", "after keeping"} {
		c := New(1<<20, columnCellBytes, 'd', 1)
		write := func(now string) {
			if now == when {
				c.Applied([]engine.Batch{{Seq: 7, Ops: []engine.Op{{Key: cellKey(1)}}}})
			}
		}
		r := c.BeginCells(cellsFrom(0), cellsFrom(0), "f", 6, 15)
		tickets := []Ticket{claimCell(r, 0), claimCell(r, 1)}
		write("before keeping")
		r.KeepColumns(tickets[1], &Outline{Bounds: bounds}, fields, columnOf(1))
		r.KeepAll(tickets, bounds, Result{})
		r.End()
		write("after keeping")

		finds := func(seq ids.Seq, at hlc.Timestamp) [2]bool {
			r := c.BeginCells(cellsFrom(0), cellsFrom(0), "f", seq, at)
			defer r.End()
			require.False(t, r.Next(keys.Span{Start: cellKey(0), End: cellKey(1)}).Known, "the result covers more")
			first, second := r.Next(cellsFrom(0)), r.Next(cellsFrom(1))
			_, found := r.Columns(&second, fields, 0)
			return [2]bool{first.Known, found[0] != nil}
		}
		require.Equal(t, [2]bool{when == "never", when == "never"}, finds(8, 15), when)
		require.Zero(t, finds(4, 15))
		require.Zero(t, finds(8, 9))
		require.Zero(t, finds(8, 20))
	}
}

func TestColumnsStayWithinTheirShare(t *testing.T) {
	c, rng := New(minBytes, columnCellBytes, 'd', 1), rand.New(rand.NewPCG(1, 1))
	for step := range 1000 {
		i, name := rng.IntN(100), strconv.Itoa(rng.IntN(5))
		r := c.BeginCells(cellsFrom(0), cellsFrom(0), name, 1, 1)
		ticket := claimCell(r, i)
		switch step % 4 {
		case 0:
			c.Applied([]engine.Batch{{Seq: 2, Ops: []engine.Op{{Key: cellKey(i)}}}})
		case 1:
			r.KeepAll([]Ticket{ticket}, Bounds{}, Result{Value: make([]byte, rng.IntN(2000))})
		default:
			r.KeepColumns(ticket, &Outline{}, []columns.Field{columns.Path(name)}, columnOf(1<<rng.IntN(17)))
		}
		r.End()

		var want Stats
		ordered.AsSet(c.mu.cells).Scan(func(l *cell) bool {
			want.CellBytes += l.size()
			if l.table != nil {
				require.Same(t, l, c.mu.tables[l.table.at])
				want.CellBytes -= l.bare()
				want.ColumnBytes += l.bare() + overhead
				for _, column := range l.table.columns {
					want.ColumnBytes += column.size()
				}
			}
			return true
		})
		require.Equal(t, want.CellBytes, c.Stats().CellBytes)
		require.Equal(t, want.ColumnBytes, c.Stats().ColumnBytes)
		require.LessOrEqual(t, want.CellBytes, c.maxBytes/cellShare)
		require.LessOrEqual(t, want.ColumnBytes, c.maxBytes/columnShare)
	}
}
