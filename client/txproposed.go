package client

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// proposedUntil is the number of conflicts after which a transaction reads only applied writes, because the proposed
// ones may have caused them. It is below maxRunsOverLimit, since the error of that run counts without a validation.
const proposedUntil = 2

// acceptProposed lets gets read proposed writes (rule T30) of the keys that the run is expected to write. For other keys
// it would often have to wait in confirm anyway.
func (tx *Tx) acceptProposed(claims []claim) {
	for i, c := range claims {
		if !c.shared && tx.t.conflict.Tries < proposedUntil {
			claims[i].proposed = locuspb.Reserve_READ
		}
	}
}

// noteProposed records the first read of a global key, if its record is only proposed.
func (tx *Tx) noteProposed(key []byte, g *locuspb.GetResponse) {
	if len(g.GetDigest()) == 0 {
		return
	}
	if tx.proposed == nil {
		tx.proposed = make(map[string][]byte)
	}
	tx.proposed[string(key)] = g.Digest
}

// confirm waits until the proposed records that the run has read are applied, and returns the key of one that was not.
// The others count as ordinary reads from then on.
//
// Rule T31: No outcome rests on a write that was only proposed.
// A run that has read proposed records, and ends without a commit, first reads them again linearizably while it keeps its
// turn. If one differs in timestamp, expiry or value, the callback runs again. This includes a run with a single read,
// and one whose read or commit was refused as invalid or forbidden. A deadline or an outage is reported at once, because
// it says nothing about the data.
//
// Without it: the callback reports that an account is empty, although the withdrawal was lost with its leader.
//
// Tests: TestT31…; the simulation.
func (tx *Tx) confirm() (changed []byte, err error) {
	if len(tx.proposed) == 0 {
		return nil, nil
	}
	claims := convert(slices.Sorted(maps.Keys(tx.proposed)), func(key string) claim {
		return claim{key: []byte(key), always: true, proposed: locuspb.Reserve_CONFIRM}
	})
	answers, err := tx.ask(claims, max(min(longestWait, budget(tx.ctx, tx.db.o.Timeout)/2), time.Millisecond))
	if err != nil {
		return nil, err
	}
	for i, resp := range answers {
		key, now := claims[i].key, itemRead(resp.GetGet())
		was := tx.got[string(key)]
		if resp.GetGet().GetQueued() || now.Timestamp != was.Timestamp || now.Expires != was.Expires || !bytes.Equal(now.Value, was.Value) {
			return key, nil
		}
		delete(tx.proposed, string(key))
		tx.readAt = Timestamp(resp.Timestamp)
	}
	return nil, nil
}

// confirmRefusal is confirm for a run that has ended with an error which check does not validate, but which a wrong
// value may have caused. It returns any other outcome as it is.
func (tx *Tx) confirmRefusal(outcome error) (changed []byte, err error) {
	refused := errors.Is(outcome, ErrPermission) || errors.As(outcome, new(*InvalidArgumentError))
	if !refused || errors.As(outcome, new(*AmbiguousError)) { // a run that may have committed must not be repeated
		return nil, outcome
	}
	if changed, err = tx.confirm(); err != nil {
		return nil, quoting(err, unchecked, outcome)
	}
	return changed, outcome
}
