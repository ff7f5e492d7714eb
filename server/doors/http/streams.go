package httpdoor

import (
	"context"
	"fmt"
	"sync"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/share"
)

// maxStreamUsers bounds the users who have streams. Each of them holds one of the 256 clients of doors.Client, and other
// requests need the rest.
const maxStreamUsers = 128

// streams are the requests that do not end by themselves. It bounds their number, and ends them when the door closes.
type streams struct {
	pool *share.Pool
	mu   struct {
		sync.Mutex
		open   map[*context.CancelCauseFunc]struct{}
		byUser map[string]int
		closed bool
	}
}

func newStreams(limit int) *streams {
	s := &streams{pool: newPool("HTTP watches", int64(limit))}
	s.mu.open, s.mu.byUser = map[*context.CancelCauseFunc]struct{}{}, map[string]int{}
	return s
}

// begin admits a stream that counts as so many watches, which may be 0. Its context ends with the cause client.ErrClosed when
// the door closes. Unless begin fails, the caller must call end once.
func (s *streams) begin(ctx context.Context, user string, by share.Claimant, watches int64) (_ context.Context, end func(), _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.mu.closed:
		return nil, nil, client.ErrClosed
	case s.mu.byUser[user] == 0 && len(s.mu.byUser) >= maxStreamUsers:
		what := fmt.Sprintf("the limit of %d users with HTTP watches or subscriptions on this node", maxStreamUsers)
		return nil, nil, &client.OverloadedError{What: what}
	}
	if err := s.pool.Take(by, watches); err != nil && watches > 0 {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	s.mu.open[&cancel] = struct{}{}
	s.mu.byUser[user]++
	return ctx, func() {
		cancel(nil)
		s.pool.Give(by.Owner, watches)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.mu.open, &cancel)
		s.mu.byUser[user]--
		if s.mu.byUser[user] == 0 {
			delete(s.mu.byUser, user)
		}
	}, nil
}

// close ends all streams, and refuses further ones.
func (s *streams) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.closed = true
	for cancel := range s.mu.open {
		(*cancel)(client.ErrClosed)
	}
}
