package guesttest

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/txn"
)

// CreateTable creates a protected table, whose records can have a TTL of their own.
func CreateTable[T any](h *Host, t *table.Table[T]) error {
	spec := tables.Of(t).Declared()
	spec.Protected, spec.TTL = true, tables.PerRecord
	for _, keyspace := range t.Keyspaces() {
		h.protected[keyspace] = true
	}
	return h.Transact(func(tx txn.Tx) error { return tables.Of(t).Create(tx, spec) })
}

// OpenQueue lets procedures enqueue jobs, as queue.Open does on a cluster.
func (h *Host) OpenQueue(q queue.Ref) {
	h.Keyspace(q.Keyspace)[string(queuefmt.KeysOf(q.Name).Opened())] = ""
}

// Jobs returns the payloads of the jobs that have not been acknowledged, oldest first.
func (h *Host) Jobs(q queue.Ref) (payloads []string) {
	prefix := strings.TrimRight(string(queuefmt.KeysOf(q.Name).Payload(queuefmt.ID{})), "0")
	for r := range h.keyspaces.Begin().Scan(q.Keyspace, txn.Prefix([]byte(prefix))) {
		payloads = append(payloads, string(r.Value))
	}
	return payloads
}

// Deliver adds a job that a worker has claimed, and returns the receipt with which a procedure can acknowledge it.
func (h *Host) Deliver(q queue.Ref, payload string) queue.Receipt {
	keys, records := queuefmt.KeysOf(q.Name), h.Keyspace(q.Keyspace)
	h.tokens++
	delivery := queuefmt.Timer{Ready: queuefmt.Ready{ID: queuefmt.NewJob(time.Now(), 0).ID}, InFlight: true, Token: h.tokens}
	records[string(keys.Payload(delivery.ID))] = payload
	records[string(keys.Position(delivery.Token))] = string(queuefmt.Encode(delivery, nil))
	return queue.Receipt{Queue: q, ID: delivery.ID.String(), Token: delivery.Token}
}

// Lock gives a lock to a new holder, and returns its token. The tokens of earlier holders become invalid.
func (h *Host) Lock(keyspace, name string) lock.Token {
	h.tokens++
	holder, _ := json.Marshal(lockqueue.Holder{Token: h.tokens}) // it has only strings and numbers
	h.Keyspace(keyspace)[string(lockqueue.HolderKey(name))] = string(holder)
	return lock.Token(h.tokens)
}
