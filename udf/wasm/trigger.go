package wasm

import (
	"bytes"
	"context"
	"encoding/json"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// callTrigger runs the trigger of an app for a change. If the change has replaced a row that had expired but was not
// yet removed, the trigger runs for the expiry and then, unless the change is a delete, for an insert, as if the
// removal had come first. Both runs share the transaction, because a trigger's position cannot lie within a change.
func (f *Function) callTrigger(ctx context.Context, tx txn.Tx, info udf.Info, arg []byte) (udf.Outcome, error) {
	var write struct {
		udf.Change
		PreviousExpired udf.Timestamp
	}
	replacesExpired := bytes.Contains(arg, []byte(`"previousExpired"`)) && json.Unmarshal(arg, &write) == nil
	if !replacesExpired {
		return f.runProcedure(ctx, tx, info, arg)
	}

	expiry := udf.Change{
		Key:       write.Key,
		Deleted:   true,
		Previous:  write.Previous,
		Timestamp: write.Timestamp,
		Expires:   write.PreviousExpired,
		Retried:   write.Retried,
		Truncated: write.Truncated,
	}
	expiryInfo := info
	expiryInfo.ID[0] ^= 0xff // the two runs need different IDs, because functions make unique keys from the ID
	first, err := f.runProcedure(ctx, tx, expiryInfo, expiry.AppendJSON(nil))
	if err != nil || write.Deleted {
		return first, err
	}

	insert := udf.Change{
		Key:       write.Key,
		Value:     write.Value,
		Timestamp: write.Timestamp,
		Expires:   write.Expires,
		Retried:   write.Retried,
	}
	second, err := f.runProcedure(ctx, tx, info, insert.AppendJSON(nil))
	second.Fuel += first.Fuel
	return second, err
}
