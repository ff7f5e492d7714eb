package lock

import (
	"fmt"
	"strconv"

	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/txn"
)

// Token is a fencing token. Each acquisition of a lock has a greater token than all earlier ones. Tokens exceed 2^53,
// so they are strings in JSON.
type Token uint64

// ParseToken parses the result of Token.String.
func ParseToken(text string) (Token, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("lock: %q is not a fencing token, which is a decimal number", text)
	}
	return Token(n), nil
}

// String returns the token as a decimal number.
func (t Token) String() string { return strconv.FormatUint(uint64(t), 10) }

// MarshalText implements encoding.TextMarshaler.
func (t Token) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *Token) UnmarshalText(text []byte) (err error) {
	*t, err = ParseToken(string(text))
	return err
}

// Require makes a transaction commit only if token holds the named lock at its commit. Otherwise it returns ErrNotHeld,
// which the transaction must return. Renewals, proclamations and waiters do not conflict with the transaction.
//
// A holder whose TTL has passed is removed by the next operation on the lock, before anyone can acquire the lock or
// see that it is free. Its token is valid until then.
func Require(tx txn.Reader, keyspace, name string, token Token) error {
	return lockqueue.Require(tx, keyspace, name, uint64(token))
}

// Prefix returns the prefix of the keys of a lock or an election: "lock/", the name escaped as a URL path segment, and
// a slash.
func Prefix(name string) string { return lockqueue.Prefix(name) }
