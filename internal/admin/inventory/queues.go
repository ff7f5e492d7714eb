// Package inventory finds the work queues and locks of a cluster, and describes them. It only reads. The command line,
// the HTTP API and the metrics of a node share it. It also has the JSON forms of keyspaces and functions.
//
// Queues and locks are ordinary records, and nothing registers them. So a record counts only if both its key and its
// value have their exact form, and every search and count is bounded.
package inventory

import (
	"bytes"
	"cmp"
	"sync/atomic"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// QueueGroups is the group rule of a keyspace for queues.
var QueueGroups = client.GroupRule{Delimiter: queuefmt.Delimiter, Depth: 1}

// Scan selects the first Limit records that have a prefix and follow the key After.
type Scan struct {
	Prefix, After []byte
	Limit         int // 0: all
	KeysOnly      bool
}

// Scanner reads a keyspace, or one of its ranges, until visit returns false.
type Scanner func(s Scan, visit func(client.Item) bool) error

const (
	// MaxListed bounds the queues or locks of one search.
	MaxListed = 10_000
	// A page of a search ends at either of these limits.
	pageRecords, pageBytes = 256, 256 << 10
	// patience is the number of consecutive pages without a queue after which a search gives up, because a keyspace with
	// ordinary data can have the same group rule.
	patience = 16
)

// FindQueues returns the keys of about limit queues whose keys have a prefix, and whether there may be more. It reads
// at most four pages of a group.
func FindQueues(scan Scanner, prefix []byte, limit int) (queues []queuefmt.Keys, more bool, _ error) {
	var after []byte
	var found queuefmt.Keys // the last queue
	for misses := 0; misses < patience && len(queues) <= limit; misses++ {
		records, size := 0, 0
		err := scan(Scan{Prefix: prefix, After: after, Limit: pageRecords}, func(item client.Item) bool {
			keys := queuefmt.Keys(item.Key[:bytes.IndexByte(item.Key, queuefmt.Delimiter)+1])
			if _, ok := queuefmt.QueueOf(item.Key, item.Value); ok && keys != found {
				queues = append(queues, keys)
				found = keys
				misses = -1
			}
			after = append(after[:0:0], item.Key...)
			records = records + 1
			size = size + len(item.Value)
			return size < pageBytes
		})
		if err != nil || records < pageRecords && size < pageBytes {
			return queues, false, err
		}
		after = skip(after, found)
	}
	return queues, true, nil
}

// skip moves a search ahead to just before the next record of a group that can identify a queue: the inbox, the mark or
// the state. It leaves the group if there is none, or if the group is that of the queue that was just found.
func skip(key []byte, found queuefmt.Keys) []byte {
	group := key[:bytes.IndexByte(key, queuefmt.Delimiter)+1]
	if len(group) == 0 {
		return key
	}
	for _, stop := range []string{"in/", "opene", "stat"} {
		if string(group) != string(found) && string(key[len(group):]) < stop {
			return []byte(string(group) + stop)
		}
	}
	return []byte(max(string(key), string(group)+"\xff"))
}

// Jobs are the counts of a queue at one time.
type Jobs struct {
	Ready    int  `json:"ready"` // including those whose delay has ended
	Delayed  int  `json:"delayed"`
	InFlight int  `json:"in_flight"` // including those whose timeout has expired, until a claim takes them back
	Dead     int  `json:"dead"`
	Paused   bool `json:"paused,omitempty"` // claims get nothing
	// Partial means that a count has reached its limit, so there may be more jobs.
	Partial bool `json:"partial,omitempty"`
	// Oldest is the time since which a claim could have had a job, and NextDue the next time at which a job becomes
	// ready without a write. Both are Unix milliseconds, or queuefmt.Never.
	Oldest  int64 `json:"-"`
	NextDue int64 `json:"-"`
}

// Age returns the number of seconds for which the oldest ready job has waited, or 0 if there is none.
func (j Jobs) Age(now int64) float64 { return float64(max(0, now-j.Oldest)) / 1000 }

// Budget bounds the records that are read to count the jobs of several queues. The zero value is ready, and it is safe
// for concurrent use. A nil Budget has no bound.
type Budget struct{ used atomic.Int64 }

// limit returns the number of records that the next scan may read.
func (b *Budget) limit() int {
	const (
		least = 100
		most  = 100_000
		total = 1_000_000
	)
	if b == nil {
		return 0
	}
	return int(min(max(total-b.used.Load(), least), most))
}

// CountJobs counts the jobs of a queue at a time in Unix milliseconds. Ready jobs cost nothing once a claim has seen
// them, and the others one record each.
func CountJobs(scan Scanner, keys queuefmt.Keys, now int64, budget *Budget) (_ Jobs, err error) {
	j := Jobs{Oldest: queuefmt.Never, NextDue: queuefmt.Never}
	each := func(s Scan, visit func(value []byte, written int64) error) {
		s.Limit = budget.limit()
		records, damage := 0, error(nil)
		if err == nil {
			err = scan(s, func(item client.Item) bool {
				records, damage = records+1, visit(item.Value, item.Timestamp.Time().UnixMilli())
				return damage == nil
			})
		}
		if budget == nil {
			err = cmp.Or(err, damage)
		} else { // one damaged queue must not hide the others
			budget.used.Add(int64(records))
			j.Partial = j.Partial || records == s.Limit || damage != nil
		}
	}
	waiting := func(due int64, inFlight bool) {
		count := &j.Ready
		if due > now {
			j.NextDue, count = min(j.NextDue, due), &j.Delayed
		} else {
			j.Oldest = min(j.Oldest, due)
		}
		if inFlight {
			count = &j.InFlight
		}
		*count++
	}
	var state queuefmt.State
	each(Scan{Prefix: keys.State()}, func(value []byte, _ int64) error {
		stored, mode, err := queuefmt.Decode[queuefmt.State](value)
		state, j.Paused = stored, string(mode) == queuefmt.Paused
		return err
	})
	if j.Ready = int(state.Tail - state.Head); j.Ready > 0 {
		each(Scan{Prefix: keys.Position(state.Head)}, func(value []byte, written int64) error {
			_, since, _ := queuefmt.DecodeReady(value) // the count does not depend on this record
			j.Oldest = cmp.Or(since, written)
			return nil
		})
	}
	each(Scan{Prefix: keys.Inbox()}, func(value []byte, written int64) error {
		job, _, err := queuefmt.Decode[queuefmt.Incoming](value)
		waiting(written+job.Delay, false)
		return err
	})
	each(Scan{Prefix: keys.Timers()}, func(value []byte, _ int64) error {
		t, _, err := queuefmt.Decode[queuefmt.Timer](value)
		waiting(cmp.Or(t.Due, now), t.InFlight)
		return err
	})
	each(Scan{Prefix: keys.DeadLetters(), KeysOnly: true}, func([]byte, int64) error {
		j.Dead++
		return nil
	})
	return j, err
}
