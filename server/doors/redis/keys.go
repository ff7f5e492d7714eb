package redisdoor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/server/doors"
)

const (
	// keysAtOnce is how many keys of one command are read or written at a time.
	keysAtOnce = 128
	// maxAnswer bounds the values that one command returns.
	maxAnswer = 64 << 20
)

var errLongAnswer = redis.Error(fmt.Sprintf("ERR the values have more than the limit of %d bytes: ask for fewer keys", maxAnswer))

// try runs a command on keys, and adds its answer unless it fails.
func (c *conn) try(ctx context.Context, p *pending, k *redis.Command, args [][]byte) error {
	if c.d.tooLate.Load() {
		return errStopping
	}
	a := &p.answer
	op, err := k.Prepare(args) // also for writes: a wrong one does not reach the leaseholder
	if err != nil {
		return err
	}
	db, release, err := c.d.o.Client.Acquire(ctx, p.caller)
	if err != nil {
		return err
	}
	defer release()
	ks, keys := db.Keyspace(c.d.o.Keyspace), k.Keys(args)
	var answers [][]byte
	r := &redis.Request{V3: a.V3, Commands: [][][]byte{args}}
	switch {
	case !k.Writes:
		records, err := c.read(ctx, ks, p, keys)
		if err != nil {
			return err
		}
		return op(records, a)
	case k.Name == "set" && len(args) == 3:
		// A put does the same as the function, and is faster.
		if _, err := ks.Put(ctx, args[1], args[2]); err != nil {
			return err
		}
		a.Status("OK")
		return nil
	case k.Each && len(keys) == 1:
		return removeAll(ctx, ks, keys, a)
	case returnsValue(k, args):
		c.beginValue(p)
		defer c.d.endValue()
		answers, _, err = call(ctx, ks, r, keys[0])
	default:
		answers, _, err = c.atomically(ctx, db, r)
		if k.Each && needsSingleDeletes(err) {
			return removeAll(ctx, ks, keys, a)
		}
	}
	if err == nil {
		a.Bytes = append(a.Bytes, answers[0]...)
	}
	return err
}

// returnsValue says whether a command that writes returns a value, which may be long.
func returnsValue(k *redis.Command, args [][]byte) bool {
	switch k.Name {
	case "getdel", "getex", "getset":
		return true
	}
	return k.Name == "set" && slices.ContainsFunc(args[3:], func(option []byte) bool { return redis.Lower(option) == "get" })
}

// beginValue waits until a value may be read for a command. The caller calls endValue when it has the value.
func (c *conn) beginValue(p *pending) {
	for {
		c.d.values <- struct{}{}
		if c.flow.try(p.number) {
			return
		}
		c.d.endValue() // others need it meanwhile
		c.flow.await(p.number)
	}
}

func (d *Door) endValue() { <-d.values }

// records are what a command that only reads sees. They were read before it runs.
type records struct {
	now   int64
	items map[string]client.Item // without those that do not exist
}

var _ redis.Tx = records{}

func (r records) Now() int64 { return r.now }

func (r records) Get(key []byte) ([]byte, bool, error) {
	item, found := r.items[string(key)]
	return item.Value, found, nil
}

func (r records) Record(key []byte) (redis.Record, error) {
	item, found := r.items[string(key)]
	if !found {
		return redis.Record{}, nil
	}
	return recordOf(item), nil
}

func recordOf(item client.Item) redis.Record {
	r := redis.Record{Written: uint64(item.Timestamp)}
	if item.Expires != 0 {
		r.Expires = item.Expires.Time().UnixMilli()
	}
	return r
}

var errReadOnly = errors.New("redis: a read-only command attempted a write")

func (records) Put(_, _ []byte, _ int64) error { return errReadOnly }
func (records) Delete([]byte) error            { return errReadOnly }

// read reads the newest values of keys. It reads several at one timestamp, which makes that linearizable.
func (c *conn) read(ctx context.Context, ks *client.Keyspace, p *pending, keys [][]byte) (records, error) {
	r := records{now: time.Now().UnixMilli(), items: make(map[string]client.Item, len(keys))}
	var mu sync.Mutex // guards r.items and what p holds
	one := func(ctx context.Context, key []byte, opts ...client.ReadOption) error {
		c.beginValue(p)
		defer c.d.endValue()
		if c.flow.account.Closed() { // nobody would get the value
			return errBusy
		}
		item, err := get(ctx, ks, key, opts...)
		if err != nil || item.Value == nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		r.items[string(key)] = item
		if n := int64(len(item.Value)); n > commandOverhead {
			c.hold(p, n)
		}
		if p.long > maxAnswer {
			return errLongAnswer
		}
		return nil
	}
	if len(keys) == 1 {
		return r, one(ctx, keys[0])
	}
	return r, doors.ReadFresh(ctx, ks, keys, func(at client.Timestamp) error {
		clear(r.items) // of an earlier attempt
		c.hold(p, -p.long)
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(keysAtOnce)
		for _, key := range keys {
			group.Go(func() error { return one(ctx, key, client.AtTimestamp(at)) })
		}
		return group.Wait()
	})
}

// get reads a record. Its value is nil if there is none.
func get(ctx context.Context, ks *client.Keyspace, key []byte, opts ...client.ReadOption) (client.Item, error) {
	item, err := ks.Get(ctx, key, opts...)
	if errors.Is(err, client.ErrNotFound) {
		return client.Item{}, nil
	}
	return item, err
}
