// Package fulltx joins txn.Tx and its optional interfaces, for the wrappers that must pass all of them on.
package fulltx

import (
	"errors"
	"time"

	"github.com/locuskv/locus/txn"
)

// Tx is a transaction with all optional interfaces.
type Tx interface {
	txn.Tx
	txn.Writer
	txn.Sender
}

// Of returns tx as a Tx. The methods that tx lacks return errors.ErrUnsupported.
func Of(tx txn.Tx) Tx {
	if full, ok := tx.(Tx); ok {
		return full
	}
	return partial{tx}
}

type partial struct{ txn.Tx }

func (p partial) Write(w txn.Write) error {
	if tx, ok := p.Tx.(txn.Writer); ok {
		return tx.Write(w)
	}
	return errors.ErrUnsupported
}

func (p partial) Expiry(keyspace string, key []byte) (time.Time, error) {
	if tx, ok := p.Tx.(txn.Writer); ok {
		return tx.Expiry(keyspace, key)
	}
	return time.Time{}, errors.ErrUnsupported
}

func (p partial) Send(m txn.Message) error { return txn.Send(p.Tx, m) }
