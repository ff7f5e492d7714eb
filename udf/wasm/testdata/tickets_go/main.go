// Command tickets_go has the procedures that package conformance describes.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest"
)

type seat struct {
	Tenant string `json:"tenant"`
	Seat   string `json:"seat"`
	Holder string `json:"holder"`
}

var (
	seats    = table.MustDefine[seat]("box:seats", []string{"tenant", "seat"}, table.Index{Name: "holder", Fields: []string{"tenant", "holder"}})
	requests = queue.Ref{Keyspace: "mail", Name: "requests"}
	outbox   = queue.Ref{Keyspace: "mail", Name: "outbox"}
)

func init() {
	guest.Procedure("reserve", reserve, guest.Raw(), guest.Tables("box:seats"), guest.Keyspaces("mail", "default"), guest.Sends("note"), guest.AsCaller())
	guest.Procedure("insert", insert, guest.Raw(), guest.Tables("box:seats"))
	guest.Procedure("mirror", mirror, guest.Keyspaces("mirror"))
	guest.View("read", read, guest.Raw(), guest.Tables("box:seats"))
}

func main() {}

func insert(ctx context.Context, tx txn.Tx, name string) (string, error) {
	return "", seats.Insert(tx, seat{"acme", name, guest.CallInfo(ctx).Caller})
}

func reserve(ctx context.Context, tx txn.Tx, arg string) (string, error) {
	lines, caller := strings.Split(arg, "\n"), guest.CallInfo(ctx).Caller
	name := lines[0]
	receipt, err1 := requests.ParseReceipt(lines[1])
	token, err2 := lock.ParseToken(lines[2])
	if err := errors.Join(err1, err2); err != nil {
		return "", err
	}
	if err := lock.Require(tx, "default", "sales", token); err != nil {
		return "", err
	}
	if err := receipt.AckTx(tx); err != nil {
		return "", err
	}
	if _, err := insert(ctx, tx, name); errors.As(err, new(*table.DuplicateError)) {
		return "taken", nil
	} else if err != nil {
		return "", err
	}
	for _, payload := range []string{name, caller} {
		if _, err := outbox.EnqueueTx(tx, []byte(payload)); err != nil {
			return "", err
		}
	}
	// An error of the transaction fails the call, so these need no checks.
	deadline, _ := tx.(txn.Writer).Expiry("default", []byte("deadline"))
	_ = tx.(txn.Writer).Write(txn.Write{Keyspace: "default", Key: []byte("offer"), Value: []byte(name), Expires: deadline})
	_ = txn.PutTTL(tx, "default", []byte("hold"), []byte(name), time.Hour)
	_ = txn.Send(tx, txn.Message{Keyspace: "default", Key: []byte("note"), Function: "note", Argument: []byte(name), Raw: true})

	page, err := seats.List(tx, table.Query{Index: "holder", Equal: []any{"acme", caller}})
	if err != nil {
		return "", err
	}
	result, err := json.Marshal(map[string]any{"records": page.Records})
	return string(result), err
}

// read makes the count that the other guests get as their argument.
func read(_ context.Context, tx txn.Reader, _ string) ([]byte, error) {
	n, err := seats.Count(tx, table.Query{Index: "holder", Equal: []any{"acme"}})
	if err != nil {
		return nil, err
	}
	return json.Marshal(n)
}

func mirror(_ context.Context, tx txn.Tx, c guest.Change) (any, error) {
	return nil, tx.Put("mirror", c.Key, c.Value)
}
