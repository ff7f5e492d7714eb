// Command cursors_go has a standalone view, which reads its table inside the guest, and a range function that hashes.
package main

import (
	"context"
	"hash/maphash"

	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest"
)

type seat struct {
	Tenant string `json:"tenant"`
	Seat   int    `json:"seat"`
}

var seats = table.MustDefine[seat]("box:seats", []string{"tenant", "seat"})

func init() {
	guest.View("list", func(_ context.Context, tx txn.Reader, cursor string) (table.Page[seat], error) {
		return seats.List(tx, table.Query{Limit: 1, Cursor: cursor})
	}, guest.Tables("box:seats"))

	seed := maphash.MakeSeed()
	guest.Range("hash", guest.Aggregate[any, int, uint64]{
		Init:   func(any) (int, error) { return 0, nil },
		Add:    func(context.Context, int, guest.Batch) (int, error) { return 0, nil },
		Merge:  func(int, int) (int, error) { return 0, nil },
		Result: func(int) (uint64, error) { return maphash.String(seed, "a"), nil },
	})
}

func main() {}
