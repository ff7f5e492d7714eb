package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest/guesttest"
)

// TestReserve runs in a project from "locus fn new", which has only the standard library.
func TestReserve(t *testing.T) {
	h := guesttest.New(nil)
	h.Info.Caller = "ann"
	if err := guesttest.CreateTable(h, seats); err != nil {
		t.Fatal(err)
	}
	h.OpenQueue(outbox)
	token, first := h.Lock("default", "sales"), h.Deliver(requests, "A1")
	call := func(r queue.Receipt) (string, error) {
		return h.Call("reserve", "acme", fmt.Sprintf("A1\n%s\n%s", r.Text(), token))
	}

	if got, err := call(first); err != nil || got != `{"records":[{"tenant":"acme","seat":"A1","holder":"ann"}]}` {
		t.Fatalf("the first call returned %s, %v", got, err)
	}
	if got := h.Jobs(outbox); !slices.Equal(got, []string{"A1", "ann"}) || len(h.Jobs(requests)) != 0 {
		t.Errorf("the outbox has %q, and the requests are %q", got, h.Jobs(requests))
	}
	if _, err := call(first); !errors.Is(err, queue.ErrNotOwner) {
		t.Errorf("a used receipt: %v", err)
	}
	if got, err := call(h.Deliver(requests, "A1")); got != "taken" {
		t.Errorf("a duplicate returned %s, %v", got, err)
	}
	h.Lock("default", "sales")
	if _, err := call(h.Deliver(requests, "A1")); !errors.Is(err, lock.ErrNotHeld) {
		t.Errorf("an old token: %v", err)
	}
	if ttl, sent := h.KeyspaceTTL("default", "hold"), h.Sent(); ttl != time.Hour || len(sent) != 1 || string(sent[0].Argument) != "A1" {
		t.Errorf("the TTL is %s, and the messages are %v", ttl, sent)
	}
	err := h.Transact(func(tx txn.Tx) error { return tx.Delete("box", tuple.MustPack("acme", "seats", "A1")) })
	if err == nil || !strings.Contains(err.Error(), "protected") {
		t.Errorf("a write that bypasses the table: %v", err)
	}
}
