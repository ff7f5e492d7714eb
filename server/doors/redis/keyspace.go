package redisdoor

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/internal/structures/redis"
)

const (
	// maxListed bounds the reply of KEYS, in bytes.
	maxListed = 16 << 20
	// listTime bounds how long KEYS looks for matches. It goes on even if the client has gone.
	listTime = 30 * time.Second
)

var (
	errLongList = redis.Error(fmt.Sprintf("ERR the matching keys have more than the limit of %d bytes: use SCAN", maxListed))
	errSlowList = redis.Error(fmt.Sprintf("ERR the search took longer than the limit of %s: use SCAN, or a pattern with a literal prefix", listTime))
)

// listKeys is KEYS. It reads one snapshot.
func listKeys(c *conn, args [][]byte, a *redis.Answer) error {
	pattern := args[1]
	if len(pattern) > keys.MaxKeyLen {
		return errLongPattern
	}
	ctx := context.Background()
	ks, release, err := c.d.keyspace(ctx, c.caller)
	if err != nil {
		return err
	}
	defer release()
	held := &holdings{d: c.d, memory: &c.memory}
	defer held.release()
	var list redis.Answer
	n, began := 0, time.Now()
	for key, err := range candidates(ctx, ks, pattern, nil, 0) {
		switch {
		case err != nil:
			return err
		case time.Since(began) > listTime:
			return errSlowList
		case !redis.Match(pattern, key):
			continue
		}
		n++
		list.Bulk(key)
		if len(list.Bytes) > maxListed {
			return errLongList
		}
		if err := held.growBytes(int64(cap(list.Bytes))); err != nil {
			return err
		}
	}
	a.Array(n)
	a.Bytes = append(a.Bytes, list.Bytes...)
	return nil
}

// countKeys is DBSIZE. The nodes that hold the records count them, at one timestamp.
func countKeys(c *conn, _ [][]byte, a *redis.Answer) error {
	ctx := context.Background()
	db, release, err := c.d.o.Client.Acquire(ctx, c.caller)
	if err != nil {
		return err
	}
	defer release()
	result, err := db.Query(ctx, db.Keyspace(c.d.o.Keyspace).All(), client.Query{})
	if err != nil {
		return err
	}
	a.Int(int64(result.Records))
	return nil
}

// flush is FLUSHDB and FLUSHALL, which both delete the keys of the door's keyspace. ASYNC waits too, because in Redis the keys
// are gone for the next command in either mode.
func flush(c *conn, args [][]byte, a *redis.Answer) error {
	if len(args) > 2 || len(args) == 2 && redis.Lower(args[1]) != "sync" && redis.Lower(args[1]) != "async" {
		return redis.Error("ERR syntax error")
	}
	if err := cmp.Or(c.caller.RequireAdmin(), c.abandoned()); err != nil {
		return err
	}
	ctx := context.Background()
	ks, release, err := c.d.keyspace(ctx, c.caller)
	if err != nil {
		return err
	}
	defer release()
	w := ks.BulkWriter(ctx, client.BulkOptions{})
	if err := cmp.Or(deleteAll(ctx, ks, w), w.Close()); err != nil {
		return partlyDeleted(err)
	}
	return ok(c, args, a)
}

// deleteAll deletes all records except those of distributed locks, which other programs may hold (rule O17).
func deleteAll(ctx context.Context, ks *client.Keyspace, w *client.BulkWriter) error {
	for item, err := range ks.Scan(ctx, ks.All(), client.KeysOnly(), client.FreshSnapshot()) {
		if err == nil && lockqueue.IsKey(item.Key) {
			var now client.Item
			if now, err = get(ctx, ks, item.Key); err == nil && (now.Value == nil || lockqueue.IsRecord(item.Key, now.Value)) {
				continue
			}
		}
		if err == nil {
			err = w.Delete(item.Key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
