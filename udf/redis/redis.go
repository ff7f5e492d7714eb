// Package redisfunc has the built-in function that runs Redis's commands on the leaseholder of a group. The folder is named
// redis; the package is not, because internal/structures/redis, which knows the commands, is.
package redisfunc

import (
	"context"
	"errors"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/udf"
)

// Function returns the function. Its argument is a redis.Request, and its result that of redis.Run.
func Function() udf.Function {
	return udf.ReadWriteOf(redis.Function, func(_ context.Context, tx udf.StoreTx, info udf.Info, arg []byte) ([]byte, error) {
		r, err := redis.DecodeRequest(arg)
		var result []byte
		if err == nil {
			result, err = redis.Run(&groupTx{StoreTx: tx, now: hlc.Timestamp(info.Timestamp)}, &r)
		}
		if own := redis.Error(""); errors.As(err, &own) || errors.Is(err, redis.ErrRequest) {
			return nil, &api.InvalidArgumentError{Reason: err.Error()}
		}
		return result, err
	})
}

// groupTx adapts the transaction of a call.
type groupTx struct {
	udf.StoreTx
	now  hlc.Timestamp
	read int64 // bytes of values
}

var _ redis.Tx = (*groupTx)(nil)

func (t *groupTx) Now() int64 { return t.now.Millis() }

func (t *groupTx) Get(key []byte) (value []byte, found bool, err error) {
	value, found, err = t.StoreTx.Get(key)
	if t.read += int64(len(value)); t.read > redis.MaxReadBytes {
		return nil, false, &api.LimitError{What: "bytes read by one transaction", Limit: redis.MaxReadBytes, Got: t.read}
	}
	return value, found, err
}

func (t *groupTx) Record(key []byte) (r redis.Record, err error) {
	span := udf.Span{Start: key, End: append(append(make([]byte, 0, len(key)+1), key...), 0)}
	var bad error
	err = t.Scan(span, func(batch []byte) bool {
		records := packed.NewReader(batch)
		if records.Next() {
			r = redis.Record{Written: uint64(records.Timestamp()), Expires: records.Expires().Millis()}
		}
		bad = records.Err()
		return false
	})
	if err = errors.Join(err, bad); err == nil && r.Written == 0 {
		_, _, err = t.Get(key) // for a key of another group this is an error, and a scan finds nothing
	}
	return r, err
}

func (t *groupTx) Put(key, value []byte, ttl int64) error {
	if ttl == redis.KeepTTL {
		return t.StoreTx.Put(key, value, udf.KeepTTL)
	}
	return t.StoreTx.Put(key, value, time.Duration(min(ttl, redis.MaxTTL))*time.Millisecond)
}
