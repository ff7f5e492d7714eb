package inventory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/namepattern"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

const (
	// DefaultListed is the default of Filter.Limit.
	DefaultListed = 1000
	// atOnce bounds the concurrent requests of one list.
	atOnce = 16
	// maxWoken is the number of searches above which they read from any replica, so that they wake no idle range. They can
	// then miss the latest changes.
	maxWoken = 100
)

// Filter selects what a list has. It never has what the user may not read.
type Filter struct {
	Keyspace string // empty: all, except those of restores
	Limit    int    // 0: DefaultListed; at most MaxListed
}

// Ref names a queue or a lock.
type Ref struct {
	Keyspace string `json:"keyspace"`
	Name     string `json:"name"`
}

func (r Ref) ref() Ref { return r }

// Queue is the state of a queue, as the command line and the HTTP API print it.
type Queue struct {
	Ref
	Jobs
	OldestReadySeconds float64 `json:"oldest_ready_seconds"`
}

// Job is a delivery or a dead letter, as the command line and the HTTP API print it.
type Job struct {
	ID            string    `json:"id"`
	Receipt       string    `json:"receipt,omitempty"`
	Payload       *string   `json:"payload,omitempty"`
	PayloadBase64 []byte    `json:"payload_base64,omitempty"` // instead of a Payload that is not UTF-8
	Deliveries    int       `json:"deliveries"`
	Reason        string    `json:"reason,omitempty"`
	Died          time.Time `json:"died,omitzero"`
}

// With returns the job with a payload.
func (j Job) With(payload []byte) Job {
	if utf8.Valid(payload) {
		j.Payload = new(string(payload))
	} else {
		j.PayloadBase64 = payload
	}
	return j
}

// QueueKeys returns the keys of a queue. It sends no request once the client knows the keyspace.
func QueueKeys(ctx context.Context, ks *client.Keyspace, name string) (queuefmt.Keys, error) {
	inApp, err := ks.OneGroup(ctx, [][]byte{[]byte(appfmt.Queues), []byte(appfmt.Definitions)})
	if inApp {
		return queuefmt.KeysInApp(name), err
	}
	return queuefmt.KeysOf(name), err
}

// DescribeQueue counts the jobs of a queue at a fresh timestamp.
func DescribeQueue(ctx context.Context, ks *client.Keyspace, name string, budget *Budget) (Queue, error) {
	prefix, err := QueueKeys(ctx, ks, name)
	if err != nil {
		return Queue{}, err
	}
	at, err := ks.Fresh(ctx, ks.Prefix([]byte(prefix)))
	if err != nil {
		return Queue{}, err
	}
	now := at.Time().UnixMilli()
	jobs, err := CountJobs(scanner(ctx, ks, client.AtTimestamp(at)), prefix, now, budget)
	if err != nil {
		return Queue{}, err
	}
	return Queue{Ref{ks.Name(), name}, jobs, jobs.Age(now)}, nil
}

// Queues lists queues by keyspace and name, and reports whether there may be more.
func Queues(ctx context.Context, db *client.DB, f Filter) ([]Queue, bool, error) {
	suits := func(k client.KeyspaceInfo, prefix string) (string, bool) {
		if k.Group.Elements == 1 && strings.HasPrefix(appfmt.Queues, prefix) {
			return appfmt.Queues, true
		}
		holdsQueues := k.Group == QueueGroups || k.Group.Elements == 1 && queuefmt.Keys(prefix).InApp()
		slash := strings.IndexByte(prefix, queuefmt.Delimiter)
		oneQueue := prefix != "" && slash == len(prefix)-1
		return prefix, holdsQueues && (prefix == "" || oneQueue || slash < 0 && k.Partition != client.PartitionHash)
	}
	list, more, err := search(ctx, db, f, suits, func(scan Scanner, keyspace string, prefix []byte, limit int) (list []Queue, _ bool, _ error) {
		found, more, err := FindQueues(scan, prefix, limit)
		for _, q := range found {
			list = append(list, Queue{Ref: Ref{keyspace, q.Name()}})
		}
		return list, more && (len(list) > 0 || f.Keyspace != ""), err // otherwise the keyspace has ordinary data
	})
	var budget Budget
	return list, more, cmp.Or(err, parallel.Limited(ctx, len(list), atOnce, func(ctx context.Context, i int) (err error) {
		list[i], err = DescribeQueue(ctx, db.Keyspace(list[i].Keyspace), list[i].Name, &budget)
		return err
	}))
}

// search calls find for each prefix that the user may read. suits narrows such a prefix, or rejects it.
func search[T interface{ ref() Ref }](ctx context.Context, db *client.DB, f Filter, suits func(k client.KeyspaceInfo, prefix string) (string, bool),
	find func(scan Scanner, keyspace string, prefix []byte, limit int) ([]T, bool, error),
) (list []T, more bool, _ error) {
	limit := cmp.Or(f.Limit, DefaultListed)
	if limit < 0 || limit > MaxListed {
		return nil, false, &client.InvalidArgumentError{Reason: fmt.Sprintf("the limit must be between 1 and %d, not %d", MaxListed, limit)}
	}
	places, err := readable(ctx, db, f.Keyspace, suits)
	if err != nil {
		return nil, false, err
	}
	level := client.FreshSnapshot()
	if len(places) > maxWoken {
		level = client.Eventual()
	}
	list = []T{}
	var mu sync.Mutex
	err = parallel.Limited(ctx, len(places), atOnce, func(ctx context.Context, i int) error {
		p := places[i]
		found, rest, err := find(scanner(ctx, db.Keyspace(p.keyspace), level), p.keyspace, []byte(p.prefix), limit)
		if errors.As(err, new(*client.KeyspaceNotFoundError)) { // it has just been dropped
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		list = append(list, found...)
		slices.SortFunc(list, func(a, b T) int {
			return cmp.Or(cmp.Compare(a.ref().Keyspace, b.ref().Keyspace), cmp.Compare(a.ref().Name, b.ref().Name))
		})
		list = slices.CompactFunc(list, func(a, b T) bool { return a.ref() == b.ref() }) // grants can overlap
		list, more = list[:min(len(list), limit)], more || rest || len(list) > limit
		return err
	})
	if err != nil {
		return nil, false, err
	}
	return list, more, nil
}

// place is a part of a keyspace.
type place struct{ keyspace, prefix string }

// readable returns the suitable places that the user may read in one keyspace, or in all.
func readable(ctx context.Context, db *client.DB, keyspace string, suits func(client.KeyspaceInfo, string) (string, bool)) (places []place, _ error) {
	id, err := db.Auth().WhoAmI(ctx)
	if err != nil {
		return nil, err
	}
	if !id.Enabled {
		id.User.Grants = []client.Grant{{Permission: client.PermissionRead, Keyspace: client.AllKeyspaces}}
	}
	all := make([]client.KeyspaceInfo, 1)
	if keyspace != "" {
		all[0], err = db.Keyspace(keyspace).Info(ctx)
	} else if all, err = db.Keyspaces(ctx); err == nil {
		all = slices.DeleteFunc(all, func(k client.KeyspaceInfo) bool { return keys.ForRestores(k.Name) })
	}
	for _, k := range all {
		for _, g := range id.User.Grants {
			reads := (g.Permission == client.PermissionRead || g.Permission == client.PermissionAdmin) && namepattern.Match(g.Keyspace, k.Name)
			if prefix, ok := suits(k, string(g.Prefix)); reads && ok {
				places = append(places, place{k.Name, prefix})
			}
		}
	}
	return places, err
}

func scanner(ctx context.Context, ks *client.Keyspace, level client.ReadOption) Scanner {
	return func(s Scan, visit func(client.Item) bool) error {
		opts := []client.ReadOption{level, client.Limit(s.Limit), client.PageBytes(pageBytes)}
		if s.KeysOnly {
			opts = append(opts, client.KeysOnly())
		}
		for item, err := range ks.Scan(ctx, ks.Prefix(s.Prefix).After(s.After), opts...) {
			if err != nil || !visit(item) {
				return err
			}
		}
		return nil
	}
}
