package doors

import (
	"context"
	"sync/atomic"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
)

// UndelegatedClient is a client that acts for no user. With a node's certificate it may do everything, so it is only
// for work that has been authorized already, such as procedures. Frontends use Client.
type UndelegatedClient struct{ lazy }

// NewUndelegatedClient makes a client that is opened when it is first needed.
func NewUndelegatedClient(o client.Options) *UndelegatedClient { return &UndelegatedClient{lazy{o: o}} }

// lazy is a client that is opened when it is first needed.
type lazy struct {
	o  client.Options
	db atomic.Pointer[client.DB]
	mu struct {
		machine.Mutex
		closed bool
	}
}

// DB returns the client, and opens it for the first request.
func (l *lazy) DB(ctx context.Context) (*client.DB, error) {
	if db := l.db.Load(); db != nil {
		return db, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		return nil, client.ErrClosed
	}
	if db := l.db.Load(); db != nil {
		return db, nil
	}
	db, err := client.Open(ctx, l.o)
	if err != nil {
		return nil, err
	}
	l.db.Store(db)
	return db, nil
}

// Close ends the requests that are still under way: writes with the error that their outcome is not known.
func (l *lazy) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if db := l.db.Load(); db != nil && !l.mu.closed {
		_ = db.Close() // returns no error
	}
	l.mu.closed = true
}
