package redisdoor

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/redis"
)

const (
	// maxScanned is how many keys one SCAN looks at.
	maxScanned = 10_000
	// scanTime is after which time a SCAN answers with the keys that it has. To compare a long key with a long pattern can
	// take milliseconds.
	scanTime = time.Second
)

var errLongPattern = redis.Error(fmt.Sprintf("ERR the pattern has more than the limit of %d bytes", keys.MaxKeyLen))

type scanOptions struct {
	match []byte // nil: all
	count int
	none  bool // keys of another type than string, of which there are none
}

func parseScan(args [][]byte) (scanOptions, error) {
	o := scanOptions{count: 10}
	for ; len(args) > 0; args = args[2:] {
		if len(args) == 1 {
			return o, redis.Error("ERR syntax error")
		}
		switch redis.Lower(args[0]) {
		case "match":
			if o.match = args[1]; len(o.match) > keys.MaxKeyLen {
				return o, errLongPattern
			}
		case "type":
			o.none = redis.Lower(args[1]) != "string"
		case "count":
			n, ok := redis.ParseInt(args[1])
			if !ok {
				return o, redis.Error("ERR value is not an integer or out of range")
			}
			if n < 1 {
				return o, redis.Error("ERR syntax error")
			}
			o.count = int(min(n, maxScanned))
		default:
			return o, redis.Error("ERR syntax error")
		}
	}
	return o, nil
}

func scan(c *conn, args [][]byte, a *redis.Answer) error {
	id, err := strconv.ParseUint(string(args[1]), 10, 64)
	if err != nil {
		return redis.Error("ERR invalid cursor")
	}
	o, err := parseScan(args[2:])
	if err != nil {
		return err
	}
	user := c.caller.Delegation()
	at, known := c.d.cursors.find(user, id)
	if id != 0 && !known {
		return redis.Error("ERR invalid cursor: cursors are valid on one node for 10 minutes; start again with 0")
	}
	ctx := context.Background()
	ks, release, err := c.d.keyspace(ctx, c.caller)
	if err != nil {
		return err
	}
	defer release()
	found, err := advance(ctx, ks, &at, o)
	if err != nil {
		return err
	}
	next := uint64(0)
	if at.after != nil {
		next = c.d.cursors.add(user, at)
	}
	a.Array(2)
	a.Text(strconv.FormatUint(next, 10))
	a.Array(len(found))
	for _, key := range found {
		a.Bulk(key)
	}
	return nil
}

// advance returns the next keys of a scan and moves its cursor, which is zero at the beginning.
func advance(ctx context.Context, ks *client.Keyspace, at *cursor, o scanOptions) (found [][]byte, err error) {
	if at.after == nil {
		if at.keyspace, err = keyspaceID(ctx, ks); err != nil {
			return nil, err
		}
		found, at.after, err = scanNext(ctx, ks, nil, o)
		return found, err
	}
	if found, at.after, err = scanNext(ctx, ks, at.after, o); err != nil {
		return nil, err
	}
	id, err := keyspaceID(ctx, ks)
	if err == nil && id != at.keyspace {
		err = redis.Error("ERR invalid cursor: the keyspace has been replaced; start again with 0")
	}
	return found, err
}

func keyspaceID(ctx context.Context, ks *client.Keyspace) (uint32, error) {
	info, err := ks.Info(ctx)
	return info.ID, err
}

// scanNext returns the keys that fit among the next ones, and the key after which to go on; nil at the end.
func scanNext(ctx context.Context, ks *client.Keyspace, after []byte, o scanOptions) (found [][]byte, last []byte, err error) {
	if o.none {
		return nil, nil, nil
	}
	n, began := 0, time.Now()
	for key, err := range candidates(ctx, ks, o.match, after, o.count) {
		if err != nil {
			return nil, nil, err
		}
		n++
		last = key
		if o.match == nil || redis.Match(o.match, key) {
			found = append(found, key)
		}
		if time.Since(began) > scanTime {
			return found, last, nil
		}
	}
	if n < o.count {
		last = nil
	}
	return found, last, nil
}

// candidates yields the keys after one that may fit a pattern, up to a limit unless that is 0. An error is the last thing that
// it yields.
func candidates(ctx context.Context, ks *client.Keyspace, pattern, after []byte, limit int) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		some := false
		scan := func(span client.Span) error {
			for item, err := range ks.Scan(ctx, span.After(after), client.KeysOnly(), client.Limit(limit), client.FreshSnapshot()) {
				if err != nil || !yield(item.Key, nil) {
					return err
				}
				some = true
			}
			return nil
		}
		err := scan(ks.Prefix(redis.Prefix(pattern)))
		// Keyspaces that are partitioned by hash have no order by which to find a prefix.
		if !some && errors.As(err, new(*client.InvalidArgumentError)) {
			err = scan(ks.All())
		}
		if err != nil {
			yield(nil, err)
		}
	}
}
