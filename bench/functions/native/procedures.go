package native

import (
	"context"
	"fmt"
	"strconv"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// Names of the procedures of "locus check".
const (
	TransferProcedure = "check-transfer" // takes a Transfer
	ListsProcedure    = "check-lists"    // takes []ListStep, returns the value that each step has read
	ReleaseProcedure  = "check-release"  // takes a Lease
	// AtHome ends a second name of TransferProcedure and ListsProcedure, for calls whose keys are likely to be in the home
	// range. Nodes stop running a procedure in the sequencer if it often leaves that range.
	AtHome = "-at-home"
)

func procedures() []udf.Function {
	in := udf.Keyspaces("check-txn-*")
	all := []udf.Function{
		udf.Procedure(ReleaseProcedure, func(_ context.Context, tx txn.Tx, l Lease) (bool, error) { return l.Release(tx) }, in),
	}
	transfer := func(_ context.Context, tx txn.Tx, t Transfer) (bool, error) { return t.Run(tx) }
	for _, suffix := range []string{"", AtHome} {
		all = append(all, udf.Inline(udf.Procedure(TransferProcedure+suffix, transfer, in)),
			udf.Inline(udf.Procedure(ListsProcedure+suffix, useLists, in)))
	}
	return all
}

// Transfer moves an amount from one account to each of some others.
type Transfer struct {
	From   txn.Key
	To     []txn.Key
	Amount int64
}

// Run makes the transfer if the first account has enough, and reports whether it had. It reads only that account.
func (t Transfer) Run(tx txn.Tx) (bool, error) {
	value, _, err := tx.GetForUpdate(t.From.Keyspace, t.From.Key)
	if err != nil {
		return false, err
	}
	n, err := strconv.ParseInt(string(value), 10, 64)
	if n -= t.Amount * int64(len(t.To)); err != nil || n < 0 {
		return false, err
	}
	for _, to := range t.To {
		if err := tx.Add(to.Keyspace, to.Key, t.Amount); err != nil {
			return false, err
		}
	}
	return true, tx.Put(t.From.Keyspace, t.From.Key, strconv.AppendInt(nil, n, 10))
}

// ListStep reads a list, and then appends a number unless that is 0.
type ListStep struct {
	List   txn.Key
	Append uint64
}

func useLists(_ context.Context, tx txn.Tx, steps []ListStep) (read []string, _ error) {
	for _, s := range steps {
		value, _, err := tx.Get(s.List.Keyspace, s.List.Key)
		read = append(read, string(value))
		if err == nil && s.Append != 0 {
			err = tx.Put(s.List.Keyspace, s.List.Key, fmt.Appendf(value, "%d ", s.Append))
		}
		if err != nil {
			return nil, err
		}
	}
	return read, nil
}

// Lease has the keys of a record that expires, of its receipt, which does not, and of the number of all receipts.
type Lease struct {
	Keyspace            string
	Key, Receipt, Count []byte
}

// Release deletes a lease and its receipt, unless it has expired, and reports whether it did.
func (l Lease) Release(tx txn.Tx) (bool, error) {
	if _, found, err := tx.Get(l.Keyspace, l.Key); err != nil || !found {
		return false, err
	}
	for _, key := range [][]byte{l.Key, l.Receipt} {
		if err := tx.Delete(l.Keyspace, key); err != nil {
			return false, err
		}
	}
	return true, tx.Add(l.Keyspace, l.Count, -1)
}
