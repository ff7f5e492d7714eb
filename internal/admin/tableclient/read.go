package tableclient

import (
	"context"
	"errors"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// shortPatience bounds the short path, which an outdated definition may have sent to an unavailable range.
const shortPatience = time.Second

// Get returns the row with a primary key, or with values in a unique index, as of a timestamp. With 0, the read is
// linearizable.
func Get(ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, index string, values []any) (row *tables.Row, err error) {
	get := func(r txn.Reader) error {
		row, err = t.GetBy(r, index, values)
		return err
	}
	if at != 0 {
		err = View(ctx, db, at, get)
	} else if !ReadShort(ctx, db, t, func(r txn.Reader) { err = get(r) }) {
		err = read(ctx, db, func(r txn.Tx) error { return get(r) })
	}
	return row, Explain(t, err)
}

// GetAt returns the JSON of the row that Get finds.
func GetAt(ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, index string, values []any) ([]byte, error) {
	row, err := Get(ctx, db, at, t, index, values)
	if err != nil {
		return nil, err
	}
	return row.JSON, nil
}

// ViewPage is View for a function that reads one page of a query, and can run up to three times. Writes cannot starve it,
// because the last run is on a snapshot.
func ViewPage(ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, q tables.Query, list func(txn.Reader) error) (err error) {
	if at != 0 || !q.Small() || !ReadShort(ctx, db, t, func(r txn.Reader) { err = list(r) }) {
		err = View(ctx, db, at, list)
	}
	return err
}

// ReadShort runs a read of a table with neither a transaction nor a fresh timestamp, and reports whether its outcome
// counts. A row by its key then takes one round of requests, and a page two.
func ReadShort(ctx context.Context, db *client.DB, t *tables.Table, f func(txn.Reader)) bool {
	ctx, cancel := context.WithTimeout(ctx, shortPatience)
	defer cancel()
	err := rawclient.Of(db).ReadLatest(ctx, func(r rawclient.LatestReader) { f(tables.Guessing{Reader: r, Check: r.Guess}) })
	if errors.Is(err, rawclient.ErrWrongGuess) {
		err = rawclient.Of(db).ReadLatest(ctx, func(r rawclient.LatestReader) { f(r) })
	}
	if errors.Is(err, client.ErrPermission) {
		t.Forget()
	}
	return err == nil
}
