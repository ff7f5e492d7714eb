package client

import (
	"encoding/hex"
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// RangeLocks lists the locks and undelivered writes of unfinished transactions in a range. Both last only milliseconds
// while all ranges of the transaction are available.
type RangeLocks struct {
	// Store is the store that responded. Unless it is the leaseholder, its replica may lag.
	Store StoreID
	// Locks are the oldest 20 of LockCount locks in the range, the oldest first.
	Locks     []TransactionPart
	LockCount uint64
	// Undelivered are the oldest 20 of UndeliveredCount parts that the range has committed as their anchor, and that
	// their own ranges have not confirmed. A part without keys only releases a shared lock.
	Undelivered      []TransactionPart
	UndeliveredCount uint64
}

// TransactionPart is the part of a transaction in one range other than its anchor's.
type TransactionPart struct {
	Transaction string        // the id of the transaction
	Age         time.Duration // since the lock was granted, or since the commit
	// Anchor is the key whose range decides whether the transaction commits.
	Anchor             TransactionKey
	AnchorRange, Range RangeID          // 0: not known
	Keys               []TransactionKey // the first 5 of KeyCount
	KeyCount           uint64
}

// TransactionKey is a key that a transaction writes or has read, or a span that it has read.
type TransactionKey struct {
	Keyspace string // empty: it was dropped, or the node has just started, and Key is in the form that nodes store
	Key      []byte
	Shared   bool   // the transaction has only read it, and others may, too
	Span     bool   // it stands for the keys from Key up to End
	End      []byte // empty: the end of the keyspace
}

// OldTransactions are the transactions that have had a lock or an undelivered write for more than 10 s, in the ranges that a node
// leads. DB.ExplainRange has their keys.
type OldTransactions struct {
	IDs    []string // as in TransactionPart; several nodes may name the same one
	Ranges []RangeID
	More   bool // the lists are not complete: a node names at most 100
}

func rangeLocks(m *locuspb.RangeLocksResponse) *RangeLocks {
	if m == nil {
		return nil
	}
	return &RangeLocks{
		Store: StoreID(m.StoreId), Locks: transactionParts(m.Locks), LockCount: m.LockCount,
		Undelivered: transactionParts(m.Undelivered), UndeliveredCount: m.UndeliveredCount,
	}
}

func transactionParts(list []*locuspb.TransactionPart) (out []TransactionPart) {
	key := func(k *locuspb.TransactionKey) TransactionKey {
		return TransactionKey{Keyspace: k.GetKeyspace(), Key: k.GetKey(), Shared: k.GetShared(), Span: k.GetSpan(), End: k.GetEnd()}
	}
	for _, m := range list {
		p := TransactionPart{
			Transaction: hex.EncodeToString(m.GetAttempt()), Age: time.Duration(m.GetAgeMs()) * time.Millisecond, Anchor: key(m.GetAnchor()),
			AnchorRange: RangeID(m.GetAnchorRange()), Range: RangeID(m.GetParticipantRange()), KeyCount: m.GetKeyCount(),
		}
		p.Keys = convert(m.GetKeys(), key)
		out = append(out, p)
	}
	return out
}

func oldTransactions(m *locuspb.OldTransactions) *OldTransactions {
	if m == nil {
		return nil
	}
	return &OldTransactions{IDs: convert(m.Attempts, hex.EncodeToString), Ranges: idsOf[RangeID](m.Ranges), More: m.More}
}
