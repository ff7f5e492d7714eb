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
		err = ReadAt(ctx, db, at, get)
	} else if !ReadShort(ctx, db, t, index == tables.Primary, get) {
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

// ReadPage is ReadAt for a function that reads one page of a query, and can run up to three times. Writes cannot starve it,
// because the last run is on a snapshot.
func ReadPage(ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, q tables.Query, list func(txn.Reader) error) (err error) {
	short := func(r txn.Reader) error {
		err = list(r)
		return err
	}
	if at != 0 || !q.Small() || !ReadShort(ctx, db, t, false, short) {
		err = ReadAt(ctx, db, at, list)
	}
	return err
}

// ReadShort runs a read of a table with neither a transaction nor a fresh timestamp, and reports whether the outcome of
// the last call of f counts. A row then takes one round of requests, and a page two. byKey says that f is Table.Get.
func ReadShort(ctx context.Context, db *client.DB, t *tables.Table, byKey bool, f func(txn.Reader) error) bool {
	ctx, cancel := context.WithTimeout(ctx, shortPatience)
	defer cancel()
	if byKey && !t.Partitioned() && f(tables.Guessing{Reader: Reader(ctx, db), Check: func(txn.Key, []byte) {}}) == nil {
		return true // a record that is found needs no check of the definition (rule T48)
	}
	err := rawclient.Of(db).ReadLatest(ctx, func(r rawclient.LatestReader) { _ = f(tables.Guessing{Reader: r, Check: r.Guess}) })
	if errors.Is(err, rawclient.ErrWrongGuess) {
		err = rawclient.Of(db).ReadLatest(ctx, func(r rawclient.LatestReader) { _ = f(r) })
	}
	if errors.Is(err, client.ErrPermission) {
		t.Forget()
	}
	return err == nil
}
