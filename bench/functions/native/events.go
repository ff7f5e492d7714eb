package native

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"strconv"

	"github.com/locuskv/locus/udf"
)

// Names of the functions of "locus check". Their keyspaces have groups that end with the first slash.
const (
	// TallyChange is a trigger. It adds a change to the Tally under the changed key followed by TallySuffix, and sends it to
	// the Tally under the changed key in TallyKeyspace.
	TallyChange = "check-tally-change"
	tallySent   = "check-tally-sent"
	// Tick counts its calls in its key, and writes the id of the n-th call under that key followed by "/n".
	Tick = "check-tick"
	// TotalChange is a trigger on numbers, with their previous values. It keeps their sum in the CounterKey of their group,
	// and that of all groups, by messages, in TotalKey of EffectKeyspace.
	TotalChange = "check-total-change"
	totalSent   = "check-total-sent"
)

// Where TallyChange keeps its tallies, and TotalChange its total.
const (
	TallySuffix    = "/tally"
	TallyKeyspace  = "check-tallies"
	EffectKeyspace = "check-effects"
	TotalKey       = "all/n"
)

// Names of the functions of "locus bench watch". Each ends in one addition to the CounterKey of a group.
const (
	Add        = "bench-add"           // takes null; adds one in the group of its key
	AddChange  = "bench-add-on-change" // the same as a trigger
	AddBySend  = "bench-add-by-send"   // takes the name of a keyspace; sends Add to its own key there
	CounterKey = "/n"                  // follows the group's name
)

func eventFunctions() []udf.Function {
	return []udf.Function{
		udf.ReadWrite(TallyChange, func(_ context.Context, tx udf.Tx, c udf.Change) (bool, error) {
			return true, errors.Join(tally(tx, []byte(string(c.Key)+TallySuffix), c), udf.Send(tx, TallyKeyspace, c.Key, tallySent, c))
		}),
		udf.ReadWrite(tallySent, func(_ context.Context, tx udf.Tx, c udf.Change) (bool, error) { return true, tally(tx, c.Key, c) }),
		udf.ReadWrite(Tick, tick),
		udf.ReadWrite(TotalChange, totalChange),
		udf.ReadWrite(totalSent, func(_ context.Context, tx udf.Tx, n int64) (int64, error) { return increment(tx, tx.Call().Key, n) }),
		udf.ReadWrite(Add, func(_ context.Context, tx udf.Tx, _ *struct{}) (int64, error) {
			return addInGroup(tx, tx.Call().Key, 1)
		}),
		udf.ReadWrite(AddChange, func(_ context.Context, tx udf.Tx, c udf.Change) (int64, error) { return addInGroup(tx, c.Key, 1) }),
		udf.ReadWrite(AddBySend, func(_ context.Context, tx udf.Tx, keyspace string) (int64, error) {
			return 0, udf.Send[*struct{}](tx, keyspace, tx.Call().Key, Add, nil)
		}),
	}
}

// Tally summarizes the changes of a key in constant space.
type Tally struct {
	N int64 `json:"n"`
	// Digest depends on the timestamps and values of the changes, and on their order.
	Digest uint64 `json:"digest"`
	Kind   string `json:"kind"` // TallyKind
}

// TallyKind tells a Tally from the other records of its keyspace.
const TallyKind = "tally"

// With returns the tally after one more change. The value of a delete is nil.
func (t Tally) With(timestamp uint64, value []byte) Tally {
	h := fnv.New64a()
	h.Write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, t.Digest), timestamp))
	h.Write(value)
	return Tally{N: t.N + 1, Digest: h.Sum64(), Kind: TallyKind}
}

func tally(tx udf.Tx, key []byte, c udf.Change) error {
	var t Tally
	value, found, err := tx.Get(key)
	if found {
		err = json.Unmarshal(value, &t)
	}
	if err != nil {
		return err
	}
	if value, err = json.Marshal(t.With(uint64(c.Timestamp), c.Value)); err != nil {
		return err
	}
	return tx.Put(key, value)
}

func tick(_ context.Context, tx udf.Tx, _ *struct{}) (int64, error) {
	call := tx.Call()
	n, err := increment(tx, call.Key, 1)
	if err != nil {
		return 0, err
	}
	return n, tx.Put(fmt.Appendf(nil, "%s/%08d", call.Key, n), fmt.Appendf(nil, "%x", call.ID[:]))
}

func totalChange(_ context.Context, tx udf.Tx, c udf.Change) (int64, error) {
	value, _ := strconv.ParseInt(string(c.Value), 10, 64) // 0 if there is none
	previous, _ := strconv.ParseInt(string(c.Previous), 10, 64)
	if err := udf.Send(tx, EffectKeyspace, []byte(TotalKey), totalSent, value-previous); err != nil {
		return 0, err
	}
	return addInGroup(tx, c.Key, value-previous)
}

func addInGroup(tx udf.Tx, key []byte, by int64) (int64, error) {
	group, _, _ := bytes.Cut(key, []byte("/"))
	return increment(tx, []byte(string(group)+CounterKey), by)
}

func increment(tx udf.Tx, key []byte, by int64) (n int64, err error) {
	value, found, err := tx.Get(key)
	if found {
		n, err = strconv.ParseInt(string(value), 10, 64)
	}
	if err != nil {
		return 0, err
	}
	return n + by, tx.Put(key, strconv.AppendInt(nil, n+by, 10))
}
