package jobstate

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// Unread has the pieces of the jobs' progress at the timestamp of a full backup. The zero value has none.
type Unread struct {
	mu     sync.Mutex
	pieces map[string]frontier.Frontier // by the name of the job
}

// Note takes a key record of the backup. It is safe for concurrent use.
func (u *Unread) Note(record *locuspb.Change) error {
	if keyrecord.Kind(record.Key[0]) != keyrecord.Progress {
		return nil
	}
	rec, err := keyrecord.Decode(record.Key, record.Value)
	if err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.pieces == nil {
		u.pieces = make(map[string]frontier.Frontier)
	}
	u.pieces[string(rec.ID)], err = appendPieces(u.pieces[string(rec.ID)], rec)
	return err
}

// appendPieces adds the pieces of a progress record in which a trigger or a window job has begun. They may leave gaps.
func appendPieces(f frontier.Frontier, rec *keyrecord.Record) (frontier.Frontier, error) {
	for _, p := range rec.Pieces {
		at, err := keyrecord.DecodeFrontier(p.Data)
		if err != nil {
			return nil, err
		}
		read, rest := frontier.Piece{Span: p.Span, Done: at.Done, Backlog: at.Backlog}, frontier.Piece{}
		if at.Next != nil && !at.Backlog {
			read.Span.End, rest = at.Next, frontier.Piece{Span: keys.Span{Start: at.Next, End: p.Span.End}, Done: at.Done, Existing: true}
		}
		for _, piece := range []frontier.Piece{read, rest} {
			if piece.Done != 0 && !piece.Span.Empty() {
				f = append(f, piece)
			}
		}
	}
	return f, nil
}

// unremoved is the cause of an entry that is no change. It stands for a record that had expired at the timestamp of a full
// backup, and whose expiry event was still to come.
const unremoved = "\x00"

// piecesAtOnce is how many pieces of a job are read at a time.
const piecesAtOnce = 32

// Lost is a job whose unhandled changes the cluster does not keep any more.
type Lost struct {
	ID string
	// Lag is how far the job was behind the timestamp of the backup, in a piece whose changes are missing.
	Lag time.Duration
}

// Save emits the changes up to a timestamp that the jobs had not handled. It returns the names of the jobs for which that
// succeeded, and the jobs whose changes are gone. A job whose keyspace was dropped is in neither list. emit must be safe for
// concurrent use.
func (u *Unread) Save(
	ctx context.Context, db *client.DB, at hlc.Timestamp, patience time.Duration, emit func(*locuspb.Change) error,
) (saved []string, lost []Lost, _ error) {
	if len(u.pieces) == 0 {
		return nil, nil, nil
	}
	jobs, err := db.JobDefinitions(ctx)
	if err != nil {
		return nil, nil, err
	}
	room := feedread.NewRoom()
	for _, d := range jobs {
		name, _, _ := strings.Cut(d.Names, "\n")
		pieces := u.pieces[name]
		lags := make([]time.Duration, len(pieces)) // of the pieces whose changes are missing
		var missing atomic.Bool
		err := parallel.Limited(ctx, len(pieces), piecesAtOnce, func(ctx context.Context, i int) error {
			// NB: all jobs ask for the same details, because a restore keeps only one copy of a change.
			r := feedread.Request{Span: pieces[i].Span, From: pieces[i].Done, To: at, Previous: true, Expiries: true, Patience: patience, Room: room}
			err := feedread.Changes(ctx, db, r, emit)
			if err == nil && d.Expiries {
				err = feedread.Expiring(ctx, db, r, at, func(c *locuspb.Change) error {
					return emit(&locuspb.Change{Key: c.Key, Deleted: true, Timestamp: uint64(at), Expires: c.Expires, Previous: valueOf(c), Job: []byte(unremoved)})
				})
			}
			if errors.As(err, new(*client.TimestampUnavailableError)) {
				lags[i] = at.Sub(pieces[i].Done)
				missing.Store(true)
				return nil
			}
			return err
		})
		switch {
		case len(pieces) == 0, errors.As(err, new(*client.KeyspaceNotFoundError)):
		case err != nil:
			return nil, nil, err
		case missing.Load():
			lost = append(lost, Lost{ID: d.ID, Lag: slices.Max(lags)})
		default:
			saved = append(saved, name)
		}
	}
	return saved, lost, nil
}

// valueOf returns the value of a put. It is never nil, which as a previous value would say that there was no record.
func valueOf(put *locuspb.Change) []byte {
	if put.Value == nil {
		return []byte{}
	}
	return put.Value
}
