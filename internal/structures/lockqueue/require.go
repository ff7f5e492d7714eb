package lockqueue

import (
	"encoding/json"
	"errors"

	"github.com/locuskv/locus/txn"
)

// ErrNotHeld means that a token does not belong to the current holder.
var ErrNotHeld = errors.New("lock: the token does not hold the lock")

// Require reads the Holder of a lock, so that the transaction commits only while it is unchanged. It returns ErrNotHeld
// unless the holder has the token.
func Require(tx txn.Reader, keyspace, name string, token uint64) error {
	value, found, err := tx.Get(keyspace, HolderKey(name))
	if err != nil {
		return err
	}
	var h Holder
	if !found || json.Unmarshal(value, &h) != nil || h.Token != token {
		return ErrNotHeld
	}
	return nil
}
