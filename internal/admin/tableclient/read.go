package tableclient

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/txn"
)

// shortPatience is the timeout of getDirectly and ListAtHome. The last seen definition tells them where to read, and an
// outdated one may lead them to an unavailable range.
const shortPatience = time.Second

// Get returns the row with a primary key, or with values in a unique index, as of the timestamp at. If at is 0, the
// read is linearizable. A fresh snapshot is enough for that, because all writes that can change the result conflict with
// each other, so that their timestamps follow real time.
func Get(
	ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, index string, values []any,
) (row *tables.Row, err error) {
	get := func(r txn.Reader) (err error) {
		row, err = t.GetBy(r, index, values)
		return err
	}
	if at != 0 || index != tables.Primary {
		err = ReadTable(ctx, db, at, t, get)
	} else if row, err = getDirectly(ctx, db, t, values); errors.Is(err, errNotFetched) {
		err = read(ctx, db, func(tx txn.Tx) error { return get(tx) })
	}
	return row, Explain(t, err)
}

// GetAt returns the JSON of the row that Get finds. A lookup in an index of a colocated table or of one partition takes
// one request, because it needs no Row.
func GetAt(
	ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, index string, values []any,
) ([]byte, error) {
	if index != tables.Primary {
		record := ListAtHome(ctx, db, at, t, tables.Query{Index: index, Equal: values, Limit: txops.Lookup})
		if string(record) == "null" {
			return nil, t.Errorf(tables.ErrNotFound, "the index %q has no such values", index)
		} else if record != nil {
			return record, nil
		}
	}

	row, err := Get(ctx, db, at, t, index, values)
	if err != nil {
		return nil, err
	}
	return row.JSON, nil
}

// ReadTable is like ReadAt for a function that reads only one table. It may call f more than once.
func ReadTable(
	ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, f func(txn.Reader) error,
) error {
	// A plain table has its keyspaces to itself, so a snapshot of those involves no unrelated range.
	if at == 0 && !t.Partitioned() {
		options := rawclient.ViewOptions{Keyspaces: t.Keyspaces()}
		_, err := rawclient.Of(db).View(ctx, options, func(tx *client.ReadTx) error { return f(tx.Portable()) })
		return err
	}

	// The table drops a guess that has led it to a partition which it could not read.
	_, guessed := t.Guess()
	err := ReadAt(ctx, db, at, f)
	if _, kept := t.Guess(); err != nil && guessed && !kept {
		return ReadAt(ctx, db, at, f)
	}
	return err
}

// errNotFetched means that one request was not enough for getDirectly.
var errNotFetched = errors.New("the row has to be read in a transaction")

// getDirectly reads a row by its primary key in one request. It fetches what Table.Get will probably read, and then
// runs that on the fetched records.
func getDirectly(ctx context.Context, db *client.DB, t *tables.Table, key []any) (*tables.Row, error) {
	record, definition, ok := t.KeysOfGet(key)
	if !ok {
		return nil, errNotFetched
	}
	wanted := [][]byte{record}
	if t.Partitioned() {
		wanted = append(wanted, definition.Key)
	}

	ctx, cancel := context.WithTimeout(ctx, shortPatience)
	defer cancel()
	// A snapshot is linearizable here: each write of the row reads the definition, so their timestamps follow real time.
	items, err := db.Keyspace(t.Keyspaces()[0]).GetMany(ctx, wanted, client.FreshSnapshot())
	if err != nil {
		t.Forget()
		return nil, errNotFetched
	}
	if t.Partitioned() {
		return t.Get(fetched{items: items}, key)
	}

	// The definition of a plain table is in another keyspace, and a record that is found does not need it. The
	// record's own fields have the key, and such a table ends together with the keyspace of its records. Any error,
	// however, could be due to an outdated definition.
	items = append(items, client.Item{Key: definition.Key, Value: definition.Value})
	row, err := t.Get(fetched{items: items}, key)
	if err != nil {
		return nil, errNotFetched
	}
	return row, nil
}

// fetched is a reader for Table.Get, which calls only Get.
type fetched struct {
	txn.Reader
	items []client.Item
}

func (f fetched) Get(_ string, key []byte) ([]byte, bool, error) {
	for _, item := range f.items {
		if bytes.Equal(item.Key, key) {
			return item.Value, item.Value != nil, nil
		}
	}
	return nil, false, errNotFetched
}
