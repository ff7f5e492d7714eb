package tableclient

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/text/exactjson"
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

// ListAtHome returns the JSON of a small page of a colocated table or of one partition, which the leaseholder reads in
// one request. It returns nil for any other page, for a read at a timestamp, and after any error. The caller then falls
// back to ReadTable. Nodes of earlier releases return only the pages of colocated tables.
func ListAtHome(ctx context.Context, db *client.DB, at client.Timestamp, t *tables.Table, q tables.Query) []byte {
	home := t.HomeOf(q)
	if home == nil || at != 0 || !q.Small() {
		return nil
	}
	op, err := txops.EncodeList(t.Name(), q)
	if err != nil || exactjson.MayHaveLostBytes(op) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, shortPatience)
	defer cancel()
	page, err := listAtHome.Call(ctx, db.Keyspace(t.Keyspaces()[0]).Home(home), op)
	if err != nil || len(page) == 0 {
		return nil
	}
	return page
}
