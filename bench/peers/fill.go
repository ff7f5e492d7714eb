package main

import (
	"context"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/internal/base/parallel"
)

// The keys are written in the largest transactions that etcd accepts by default (128 operations and 1.5 MiB; the size
// stays clearly below that), several at a time.
const (
	txnOps   = 128
	txnBytes = 1 << 20
	writers  = 16
)

// txns divides the keys into transactions.
type txns struct {
	o    load.Options
	size uint64
	next atomic.Uint64 // the first key that is in no transaction yet
}

func newTxns(o load.Options) *txns {
	size := min(txnOps, max(1, txnBytes/(o.ValueSize+load.KeySize)))
	return &txns{o: o, size: uint64(size)}
}

// take returns the next transaction, or nil if there is none.
func (t *txns) take(values *load.Values) []clientv3.Op {
	end := t.next.Add(t.size)
	begin, end := end-t.size, min(end, uint64(t.o.Keys))
	var ops []clientv3.Op
	for i := begin; i < end; i++ {
		ops = append(ops, clientv3.OpPut(string(load.AppendKey(nil, i)), string(values.Next())))
	}
	return ops
}

// fill writes the keys from 0 on. It calls wrote with the number of keys of each transaction.
func (t *target) fill(ctx context.Context, o load.Options, wrote func(int)) error {
	work := newTxns(o)
	return parallel.Each(ctx, writers, func(ctx context.Context, i int) error {
		values := load.NewValues(o.Seed+uint64(i), o.ValueSize)
		for ops := work.take(values); len(ops) > 0; ops = work.take(values) {
			if err := t.write(ctx, ops); err != nil {
				return err
			}
			wrote(len(ops))
		}
		return nil
	})
}

func (t *target) write(ctx context.Context, ops []clientv3.Op) error {
	ctx, cancel := t.limited(ctx)
	defer cancel()
	_, err := t.client().Txn(ctx).Then(ops...).Commit()
	return named(err)
}
