package main

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/locuskv/locus/txn"
)

// transaction is one run of a strictly serializable, optimistic transaction on etcd. It works like the STM of etcd's
// client, which can't be used because it has no scans.
//
// Reads return the server's newest data without contacting a quorum, and the commit validates them. A snapshot has no
// commit: its first read is linearizable, and the others use the same revision.
type transaction struct {
	ctx      context.Context
	client   *clientv3.Client
	snapshot bool
	revision int64 // of the snapshot; 0: the newest
	reads    []clientv3.Cmp
	writes   map[string]clientv3.Op
}

func newTransaction(ctx context.Context, c *clientv3.Client) *transaction {
	return &transaction{ctx: ctx, client: c, writes: make(map[string]clientv3.Op)}
}

func flatKey(keyspace string, key []byte) string { return keyspace + "/" + string(key) }

func (tx *transaction) readOptions() []clientv3.OpOption {
	if tx.snapshot && tx.revision == 0 {
		return nil
	}
	return []clientv3.OpOption{clientv3.WithSerializable(), clientv3.WithRev(tx.revision)}
}

// noteRead records that a read at a revision has found these records.
func (tx *transaction) noteRead(revision int64, records []*mvccpb.KeyValue) {
	if tx.snapshot && tx.revision == 0 {
		tx.revision = revision
	}
	for _, r := range records {
		tx.require(clientv3.Compare(clientv3.ModRevision(string(r.Key)), "=", r.ModRevision))
	}
}

func (tx *transaction) require(c clientv3.Cmp) {
	if !tx.snapshot {
		tx.reads = append(tx.reads, c)
	}
}

func (tx *transaction) Get(keyspace string, key []byte) ([]byte, bool, error) {
	values, err := tx.GetMany(txn.Key{Keyspace: keyspace, Key: key})
	if err != nil {
		return nil, false, err
	}
	return values[0], values[0] != nil, nil
}

// GetMany reads all keys in one request.
func (tx *transaction) GetMany(keys ...txn.Key) ([][]byte, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	gets := make([]clientv3.Op, len(keys))
	for i, k := range keys {
		gets[i] = clientv3.OpGet(flatKey(k.Keyspace, k.Key), tx.readOptions()...)
	}
	r, err := tx.client.Txn(tx.ctx).Then(gets...).Commit()
	if err != nil {
		return nil, err
	}
	values := make([][]byte, len(keys))
	for i, get := range gets {
		key, found := string(get.KeyBytes()), r.Responses[i].GetResponseRange().Kvs
		tx.noteRead(r.Header.Revision, found)
		switch own := tx.writes[key]; {
		case own.IsPut():
			values[i] = append([]byte{}, own.ValueBytes()...)
		case own.IsDelete():
		case len(found) > 0:
			values[i] = append([]byte{}, found[0].Value...)
		default:
			tx.require(clientv3.Compare(clientv3.ModRevision(key), "=", 0))
		}
	}
	return values, nil
}

// Scan reads a span in one request. It refuses a span that the transaction has written, which TPC-C never scans.
func (tx *transaction) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		records, err := tx.scan(keyspace, span)
		if err != nil {
			yield(txn.Record{}, err)
		}
		for _, r := range records {
			if !yield(txn.Record{Key: r.Key[len(keyspace)+1:], Value: r.Value}, nil) {
				return
			}
		}
	}
}

func (tx *transaction) scan(keyspace string, span txn.Span) ([]*mvccpb.KeyValue, error) {
	start, end := flatKey(keyspace, span.Start), flatKey(keyspace, span.End)
	if len(span.End) == 0 {
		end = clientv3.GetPrefixRangeEnd(end)
	}
	for key := range tx.writes {
		if start <= key && key < end {
			return nil, errors.New("a transaction can't scan its own writes")
		}
	}
	options := append(tx.readOptions(), clientv3.WithRange(end), clientv3.WithLimit(int64(span.Limit)))
	if span.Reverse {
		options = append(options, clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend))
	}
	r, err := tx.client.Get(tx.ctx, start, options...)
	if err != nil {
		return nil, err
	}
	if n := len(r.Kvs); n > 0 && n == span.Limit { // records beyond the limit cause no conflict
		last := string(r.Kvs[n-1].Key)
		if span.Reverse {
			start = last
		} else {
			end = last + "\x00"
		}
	}
	// Comparing the records detects deletions, and comparing the span detects insertions.
	tx.noteRead(r.Header.Revision, r.Kvs)
	tx.require(clientv3.Compare(clientv3.ModRevision(start), "<", r.Header.Revision+1).WithRange(end))
	return r.Kvs, nil
}

func (tx *transaction) Put(keyspace string, key, value []byte) error {
	flat := flatKey(keyspace, key)
	tx.writes[flat] = clientv3.OpPut(flat, string(value))
	return nil
}

func (tx *transaction) Delete(keyspace string, key []byte) error {
	flat := flatKey(keyspace, key)
	tx.writes[flat] = clientv3.OpDelete(flat)
	return nil
}

// commit applies the writes if all reads are still valid.
func (tx *transaction) commit() (valid bool, err error) {
	ops := slices.Collect(maps.Values(tx.writes))
	if len(ops) == 0 {
		ops = append(ops, clientv3.OpGet("/")) // any get makes the comparisons linearizable
	}
	r, err := tx.client.Txn(tx.ctx).If(tx.reads...).Then(ops...).Commit()
	return err == nil && r.Succeeded, err
}
