package client

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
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

// Now returns the time on the clock of one node, from which a program can count back to a timestamp for AtTimestamp.
// Unlike the timestamp of DB.Snapshot, it may be slightly below the latest writes.
func (db *DB) Now(ctx context.Context) (Timestamp, error) {
	m, err := call(ctx, db, true, func(ctx context.Context, c service) (*locuspb.RoutesResponse, error) {
		m, err := c.Routes(ctx, &locuspb.RoutesRequest{Span: &locuspb.Span{}, Limit: 1})
		if err == nil && m.Clock == 0 {
			err = &UnavailableError{Reason: "the node has just started, and has not learned the cluster's time yet"}
		}
		return m, err
	})
	if err != nil {
		return 0, public(err, nil)
	}
	db.learn(m)
	return Timestamp(m.Clock), nil
}
