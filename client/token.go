package client

import (
	"context"

	"github.com/locuskv/locus/internal/hlc"
)

type tokenKey struct{}

// Token is a timestamp at or above everything that a DB has read or written. A service passes it on with a message,
// so that the receiver, which uses another DB, reads nothing older. See DB.Token and WithToken.
type Token uint64

// WithToken returns a context for operations that have to come after everything that the DB that issued the token had
// seen. Reads with Eventual ignore it.
func WithToken(ctx context.Context, t Token) context.Context {
	return context.WithValue(ctx, tokenKey{}, t)
}

func tokenOf(ctx context.Context) hlc.Timestamp {
	t, _ := ctx.Value(tokenKey{}).(Token)
	return hlc.Timestamp(t)
}

// Token returns a point in time at or after everything that this DB has read or written. See WithToken.
func (db *DB) Token() Token {
	return Token(db.driver.Token())
}
