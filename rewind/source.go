package rewind

import (
	"context"
	"errors"
	"iter"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/keys"
)

// Source has the records of one moment. A *backup.Moment is one.
type Source interface {
	// Keyspace describes a keyspace, if the source has it.
	Keyspace(name string) (client.KeyspaceInfo, bool)
	// Scan yields the records between the Start and End of a part of its Keyspace, in the keyspace's order. It may be called
	// while another scan is under way.
	Scan(ctx context.Context, part client.RangeInfo) iter.Seq2[client.Item, error]
}

// history is the cluster at a timestamp.
type history struct {
	db *client.DB
	at client.Timestamp
}

// Keyspace leaves it to Scan to report a missing keyspace.
func (history) Keyspace(name string) (client.KeyspaceInfo, bool) {
	return client.KeyspaceInfo{Name: name}, true
}

func (h history) Scan(ctx context.Context, part client.RangeInfo) iter.Seq2[client.Item, error] {
	ks := h.db.Keyspace(part.Keyspace)
	return ks.Scan(ctx, ks.RangeSpan(part), client.AtTimestamp(h.at))
}

// holdFor is short, because the hold of a killed process stays until it expires.
const holdFor = 10 * time.Minute

// hold keeps a timestamp readable until release is called. It reports no errors: the cluster refuses a hold if any of its
// ranges has lost the timestamp, and the reads say whether the rewind's own ranges have.
func hold(ctx context.Context, db *client.DB, at client.Timestamp) (release func()) {
	s, err := db.Snapshot(ctx, client.AtTimestamp(at), client.Hold(holdFor))
	if err != nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() {
		for retry.Sleep(ctx, holdFor/4) == nil {
			_ = s.Renew(ctx, holdFor)
		}
	})
	return func() {
		cancel()
		renewer.Wait()
		_ = s.Close()
	}
}

// position returns a key in the form of the bounds of a client.RangeInfo. Scans are in the order of positions.
func (r *run) position(key []byte) []byte { return withoutKeyspace(r.layout.Encode(key)) }

func withoutKeyspace(global []byte) []byte { return global[len(keys.KeyspacePrefix(0)):] }

// part returns the smallest part of the keyspace that has all of a span of the user's keys.
func (r *run) part(s keys.Span) client.RangeInfo {
	part := client.RangeInfo{Keyspace: r.Keyspace}
	if global, ok := r.layout.OrderedSpan(s.Start, s.End); ok {
		if len(s.Start) > 0 {
			part.Start = withoutKeyspace(global.Start)
		}
		if len(s.End) > 0 {
			part.End = withoutKeyspace(global.End)
		}
	}
	return part
}

// scan yields the records of a part. After a passing error it continues behind the last one.
func (r *run) scan(ctx context.Context, s Source, part client.RangeInfo) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		err := r.patiently(ctx, func() (advanced bool, _ error) {
			var last []byte
			for item, err := range s.Scan(ctx, part) {
				if err != nil {
					if last != nil {
						part.Start = keys.Next(r.position(last))
					}
					return last != nil, err
				}
				last = append(last[:0], item.Key...)
				if !yield(item, nil) {
					break
				}
			}
			return true, nil
		})
		if err != nil {
			yield(client.Item{}, err)
		}
	}
}

// get returns the value at a position; nil if there is none, or no such keyspace.
func (r *run) get(ctx context.Context, s Source, keyspace string, position []byte) ([]byte, error) {
	if _, found := s.Keyspace(keyspace); !found {
		return nil, nil
	}
	for item, err := range r.scan(ctx, s, client.RangeInfo{Keyspace: keyspace, Start: position, End: keys.Next(position)}) {
		if errors.As(err, new(*client.KeyspaceNotFoundError)) {
			break
		}
		return item.Value, err
	}
	return nil, nil
}

// patience is how long a read or a write may fail with passing errors.
const patience = 10 * time.Minute

// patiently calls attempt until it succeeds, fails for good, or has not advanced for too long.
func (r *run) patiently(ctx context.Context, attempt func() (advanced bool, err error)) error {
	for since := time.Now(); ; {
		advanced, err := attempt()
		if advanced {
			since = time.Now()
		}
		if !passing(err) || ctx.Err() != nil || time.Since(since) >= patience {
			return err
		}
		if r.Note != nil && r.mayNote() {
			r.Note("the rewind is waiting for the cluster, and keeps trying: " + strings.TrimPrefix(err.Error(), "locus: "))
		}
		if retry.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}

// passing reports whether an error is a rate limit, an overload, an outage or contention. A write whose outcome is unknown
// can be repeated, because it is conditional.
func passing(err error) bool {
	return feedread.Passing(err) || errors.As(err, new(*client.ConflictError)) || errors.As(err, new(*client.AmbiguousError))
}
