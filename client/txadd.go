package client

import (
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
)

// longestInteger is the value of a mutation whose sum is not known yet, so that it counts against the size limit.
var longestInteger = []byte("-9223372036854775808")

// Add adds n to a decimal integer, and keeps the record's expiry. A missing record counts as 0. The sum
// is computed at the commit, so Add causes no conflict unless the transaction also gets the key or scans a span that
// contains it. Such reads see the sum. If the value is not an integer, or the sum overflows an int64, Transact returns
// an *InvalidArgumentError. Before cluster version 8, Add reads the key and can conflict.
func (tx *Tx) Add(key Key, n int64) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.fail(tx.add(key, n))
}

func (tx *Tx) add(key Key, n int64) error {
	global, err := tx.encode(key)
	if err != nil {
		return err
	}
	earlier, pending := tx.adds[string(global)]
	if total := earlier + n; pending && (total > earlier) == (n > 0) {
		tx.adds[string(global)] = total
		return nil
	}
	if tx.t.readsAdds || tx.touched(global) {
		if err := tx.fetch([][]byte{global}, forReading); err != nil {
			return err
		}
		old := tx.item(global)
		sum, err := message.Sum(key.key, old.Value, old.Value != nil, n)
		if err != nil {
			return err
		}
		expiry := ExpiresAt(old.Expires.Time())
		if own := tx.written[string(global)]; own != nil && own.ExpiresMs == 0 { // its TTL counts from the commit
			expiry = TTL(time.Duration(own.TtlMs) * time.Millisecond)
		}
		return tx.write(key, &locuspb.Mutation{Value: sum}, []WriteOption{expiry})
	}
	if err := tx.write(key, &locuspb.Mutation{Value: longestInteger}, nil); err != nil {
		return err
	}
	if tx.adds == nil {
		tx.adds = make(map[string]int64)
	}
	tx.adds[string(global)] = n
	return nil
}

// touched reports whether the run has read or written a global key, or a scan may still pass it.
func (tx *Tx) touched(key []byte) bool {
	_, read := tx.got[string(key)]
	return read || tx.written[string(key)] != nil ||
		slices.ContainsFunc(tx.scans, func(s *txScan) bool { return s.whole.Contains(key) })
}

// resolveAdd turns the pending add to a global key, if there is one, into a put. old is the record that the run has read.
func (tx *Tx) resolveAdd(key []byte, old Item) error {
	n, pending := tx.adds[string(key)]
	if !pending {
		return nil
	}
	_, user := tx.userKey(key)
	sum, err := message.Sum(user, old.Value, old.Value != nil, n)
	if err != nil {
		return err
	}
	delete(tx.adds, string(key))
	m := tx.written[string(key)]
	m.Value, m.ExpiresMs = sum, hlc.Timestamp(old.Expires).Millis()
	tx.size += len(sum) - len(longestInteger)
	return nil
}

// resolveAddsIn reads the keys in a span that have pending adds.
func (tx *Tx) resolveAddsIn(span keys.Span) error {
	var inside [][]byte
	for key := range tx.adds {
		if span.Contains([]byte(key)) {
			inside = append(inside, []byte(key))
		}
	}
	return tx.fetch(inside, forUpdate)
}

// separateAdds replaces the mutations of the request that stand for pending adds.
func (tx *Tx) separateAdds() {
	if len(tx.adds) == 0 {
		return
	}
	r, all := &tx.request, tx.request.Mutations
	r.Anchor, r.Mutations = all[0].Key, nil
	for _, m := range all {
		if n, pending := tx.adds[string(m.Key)]; pending {
			r.Adds = append(r.Adds, &locuspb.Add{Key: m.Key, Delta: n})
		} else {
			r.Mutations = append(r.Mutations, m)
		}
	}
}
