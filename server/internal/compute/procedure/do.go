package procedure

import (
	"context"

	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// Do returns the built-in procedure that runs a list of operations on tables, queues and locks with its caller's grants.
// A write within one partition of a table then takes one round trip and one command.
func Do() udf.Function {
	return udf.Inline(udf.Procedure(txops.Procedure, func(_ context.Context, tx txn.Tx, list []byte) ([]byte, error) {
		results, err := txops.DoList(tx, list)
		if refusal, ok := err.(*txops.Refusal); ok {
			text, _ := txops.Marshal(refusal) // it has only strings and a number
			return nil, udf.Error(txops.Refused, string(text))
		}
		return results, err
	}, udf.Raw(), udf.Keyspaces("*"), udf.AsCaller()))
}

// List returns the built-in view that reads a page of a colocated table, or of one partition, with its
// caller's grants.
func List() udf.Function {
	return udf.View(txops.ListView, func(ctx context.Context, r txn.Reader, op []byte) ([]byte, error) {
		return txops.ListInGroup(r, udf.CallInfo(ctx).Key, op)
	}, udf.Raw(), udf.Keyspaces("*"), udf.AsCaller())
}
