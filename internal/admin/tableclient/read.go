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

// shortPatience is the timeout of ReadShort and ListAtHome. They rely on a remembered definition, which may be outdated
// and lead them to an unavailable range.
const shortPatience = time.Second

// Get returns the row with a primary key, or with values in a unique index, as of the timestamp at. If at is 0, the
// read is linearizable.
func Get(
	ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, index string, values []any,
) (row *tables.Row, err error) {
	// get also sets the results, because ReadShort does not return the error of its function.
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
func GetAt(
	ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, index string, values []any,
) ([]byte, error) {
	row, err := Get(ctx, db, at, t, index, values)
	if err != nil {
		return nil, err
	}
	return row.JSON, nil
}

// ReadPage is like ReadAt for a function that reads one page of a query, but tries ReadShort first for a small page of
// the latest data. It calls list up to three times. Writes cannot starve it, because the last call is on a snapshot.
func ReadPage(
	ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, q tables.Query,
	list func(txn.Reader) error,
) (err error) {
	short := func(r txn.Reader) error {
		err = list(r)
		return err
	}
	if at == 0 && q.Small() && ReadShort(ctx, db, t, false, short) {
		return err
	}
	return ReadAt(ctx, db, at, list)
}

// ReadShort runs f, which reads a table, with neither a transaction nor a fresh timestamp. A row then takes one round
// of requests, and a page two. byKey says that f is a call of Table.Get.
//
// ReadShort may call f several times. It reports whether the outcome of the last call, including its error, is valid.
// If not, the caller must read in another way.
func ReadShort(ctx context.Context, db *client.DB, t *tables.Table, byKey bool, f func(txn.Reader) error) bool {
	ctx, cancel := context.WithTimeout(ctx, shortPatience)
	defer cancel()

	// A record that is found by its primary key in a plain table needs no check of the definition (rule T48).
	if byKey && !t.Partitioned() {
		unchecked := tables.Guessing{Reader: Reader(ctx, db), Check: func(txn.Key, []byte) {}}
		if f(unchecked) == nil {
			return true
		}
	}

	// Read with the remembered definition. If that proves to be outdated, read again with the stored one.
	err := rawclient.Of(db).ReadLatest(ctx, func(r rawclient.LatestReader) {
		_ = f(tables.Guessing{Reader: r, Check: r.Guess})
	})
	if errors.Is(err, rawclient.ErrWrongGuess) {
		err = rawclient.Of(db).ReadLatest(ctx, func(r rawclient.LatestReader) { _ = f(r) })
	}
	if errors.Is(err, client.ErrPermission) {
		t.Forget()
	}
	return err == nil
}
