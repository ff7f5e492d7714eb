package host

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/sequenced"
	"github.com/locuskv/locus/udf/internal/shape"
	"github.com/locuskv/locus/udf/internal/timelimit"
)

// Procedure is one run of a procedure.
type Procedure struct {
	Function udf.Runnable
	Info     udf.Info // Key is the home, as a user key
	Codec    udf.Codec
	Argument []byte
	// Sequenced says that the run holds up the sequencer of a range. It then has the limits of a call on a key, and
	// fails with context.DeadlineExceeded if it takes longer than one may.
	Sequenced bool

	// Used counts what the run has read and written. Log holds the lines that it has logged.
	Used Usage
	Log  Log
}

// Run runs the procedure once on a transaction, which must enforce the limits of transactions. It returns or wraps the
// first error of tx. Unless Sequenced is set, only ctx bounds the time that the run waits, and the running time of a
// native procedure.
//
// REQUIRES: tx holds no reservation yet. Run may wait for an instance, whose user could be waiting for that reservation.
func (p *Procedure) Run(ctx context.Context, tx txn.Tx) (udf.Outcome, error) {
	f, ok := p.Function.(udf.ProcedureCaller)
	if !ok {
		return udf.Outcome{}, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q is not a procedure", p.Function.Name())}
	}
	if err := ctx.Err(); err != nil {
		return udf.Outcome{}, err
	}
	if p.Sequenced {
		limited := timelimit.With(sequenced.With(ctx), time.Now().Add(callLimit))
		defer limited.Stop()
		ctx = limited
	}
	p.Log.Context = ctx
	out, err := f.CallProcedure(&p.Log, countingTx{fulltx.Of(tx), &p.Used}, p.Info, p.Codec, p.Argument)
	if p.Sequenced && ctx.Err() != nil {
		err = ctx.Err()
	}
	return out, err
}

// countingTx records the usage of a transaction.
type countingTx struct {
	tx   fulltx.Tx
	used *Usage
}

func (t countingTx) read(key, value []byte, found bool) {
	if found {
		t.used.RecordsRead++
		t.used.BytesRead += uint64(len(key) + len(value))
	}
}

func (t countingTx) wrote(bytes int) {
	t.used.RecordsWritten++
	t.used.BytesWritten += uint64(bytes)
}

func (t countingTx) Get(keyspace string, key []byte) ([]byte, bool, error) {
	value, found, err := t.tx.Get(keyspace, key)
	t.read(key, value, found)
	return value, found, err
}

func (t countingTx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	value, found, err := t.tx.GetForUpdate(keyspace, key)
	t.read(key, value, found)
	return value, found, err
}

func (t countingTx) GetMany(keys ...txn.Key) ([][]byte, error) {
	values, err := t.tx.GetMany(keys...)
	for i, value := range values {
		t.read(keys[i].Key, value, value != nil)
	}
	return values, err
}

func (t countingTx) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		for r, err := range t.tx.Scan(keyspace, span) {
			t.read(r.Key, r.Value, err == nil)
			if !yield(r, err) {
				return
			}
		}
	}
}

func (t countingTx) Put(keyspace string, key, value []byte) error {
	t.wrote(len(key) + len(value))
	return t.tx.Put(keyspace, key, value)
}

func (t countingTx) Add(keyspace string, key []byte, n int64) error {
	t.wrote(len(key) + shape.AddBytes)
	return t.tx.Add(keyspace, key, n)
}

func (t countingTx) Delete(keyspace string, key []byte) error {
	t.wrote(len(key))
	return t.tx.Delete(keyspace, key)
}

func (t countingTx) Write(w txn.Write) error {
	t.wrote(len(w.Key) + len(w.Value))
	return t.tx.Write(w)
}

func (t countingTx) Expiry(keyspace string, key []byte) (time.Time, error) {
	return t.tx.Expiry(keyspace, key)
}

func (t countingTx) Send(m txn.Message) error { return t.tx.Send(m) }
