package tableclient

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/txn"
)

var doAtHome = client.NewFunc[[]byte, []byte](txops.Procedure, client.Raw)

// do runs operations as one transaction on the leaseholder of home, and returns their results or a *txops.Refusal. It
// needs cluster version 14, as partitioned tables do.
func do(ctx context.Context, db *client.DB, home txn.Key, ops []txops.Op) (results []json.RawMessage, _ error) {
	list, err := txops.Marshal(ops)
	if err != nil {
		return nil, invalid("the record is not valid JSON: %v", errors.Unwrap(err))
	}
	list, err = doAtHome.Call(ctx, db.Keyspace(home.Keyspace).Home(home.Key), list)
	if failed, ok := errors.AsType[*client.FunctionError](err); ok && failed.Code == txops.Refused {
		if refusal := new(txops.Refusal); json.Unmarshal([]byte(failed.Message), refusal) == nil {
			return nil, refusal
		}
	}
	if err == nil {
		err = json.Unmarshal(list, &results)
	}
	return results, err
}

var listAtHome = client.NewFunc[[]byte, []byte](txops.ListView, client.Raw)

// ListAtHome returns the JSON of a small page of a colocated table, which its leaseholder reads in one request. For any
// other page, and after any error, it returns nil, and the caller uses ReadPage.
func ListAtHome(ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, q tables.Query) []byte {
	if guess, _ := t.Guess(); !guess.Colocated || at != 0 || !q.Small() {
		return nil
	}
	op, err := txops.EncodeList(t.Name(), q)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, shortPatience)
	defer cancel()
	// Every user of the keyspace may read this home. The view has only the caller's grants.
	page, err := listAtHome.Call(ctx, db.Keyspace(t.Keyspaces()[0]).Home([]byte(appfmt.Definitions)), op)
	if err != nil || len(page) == 0 {
		return nil
	}
	return page
}
