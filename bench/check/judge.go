package check

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/base/parallel"
)

// record is a key with its value and timestamp.
type record struct {
	key, value string
	timestamp  uint64
}

// scan reads a whole keyspace.
func scan(ctx context.Context, db conn, name string) ([]record, error) {
	var out []record
	for item, err := range db.Keyspace(name).Scan(ctx, db.Keyspace(name).All()) {
		if err != nil {
			return nil, fmt.Errorf("scanning: %w", err)
		}
		out = append(out, record{string(item.Key), string(item.Value), uint64(item.Timestamp)})
	}
	return out, nil
}

// Digest reads all data and returns a digest, which is equal for equal records, timestamps included.
func (l *Load) Digest(ctx context.Context) (string, error) {
	records, err := scan(ctx, l.admin, keyspace)
	return digest(records), err
}

// digest returns a digest of records, timestamps included.
func digest(records []record) string {
	h := sha256.New()
	var n [8]byte
	for _, r := range records {
		for _, part := range []string{r.key, r.value} {
			binary.LittleEndian.PutUint64(n[:], uint64(len(part)))
			h.Write(n[:])
			h.Write([]byte(part))
		}
		binary.LittleEndian.PutUint64(n[:], r.timestamp)
		h.Write(n[:])
	}
	return fmt.Sprintf("%d records, %x", len(records), h.Sum(nil)[:8])
}

// copies is the number of replicas of a range.
const copies = 3

// rounds returns how often scanReplica must be called for a keyspace.
func (l *Load) rounds() int {
	if l.existing() {
		return 1
	}
	return copies
}

// digestEachReplica reads all data three times, each time from another replica of each range. A leader transfers its
// lease only to a replica that has its whole log, and each read returns the new leaseholder's own data. The newest
// snapshots are read again from each replica too.
func (l *Load) digestEachReplica(ctx context.Context) ([]string, error) {
	var out []string
	for i := range l.rounds() {
		records, err := l.scanReplica(ctx, keyspace, i)
		if err != nil {
			return nil, err
		}
		out = append(out, digest(records))
		l.readAllAgain(ctx)
	}
	return out, nil
}

// scanEqualReplicas reads a whole keyspace from each replica. It returns a violation if they differ.
func (l *Load) scanEqualReplicas(ctx context.Context, name string) ([]record, error) {
	var first []record
	for round := range l.rounds() {
		records, err := l.scanReplica(ctx, name, round)
		if err != nil {
			return nil, err
		}
		if round == 0 {
			first = records
		} else if digest(records) != digest(first) {
			return nil, violates("", "replicas of %s differ: round %d read %s, the first %s", name, round, digest(records), digest(first))
		}
	}
	return first, nil
}

// scanReplica reads a whole keyspace, in each round from another replica of each range. In an existing cluster, the nodes
// compare the replicas instead.
func (l *Load) scanReplica(ctx context.Context, name string, round int) (records []record, err error) {
	if l.existing() {
		if err := l.compareReplicas(ctx, name); err != nil {
			return nil, err
		}
		return scan(ctx, l.admin, name)
	}
	// The placement driver may move a lease or a replica during the read. Then the read is repeated.
	err = Poll(ctx, time.Minute, func() (ok bool, err error) {
		if err := lead(ctx, l.admin, name, round); err != nil {
			return false, err
		}
		if records, err = scan(ctx, l.admin, name); err != nil {
			return false, err
		}
		return leads(ctx, l.admin, name, round)
	})
	if err != nil {
		return nil, fmt.Errorf("reading all of %s, round %d: %w", name, round, err)
	}
	return records, nil
}

// lead transfers the lease of each range of a keyspace to another replica in each round.
func lead(ctx context.Context, db conn, name string, round int) error {
	ranges, err := db.Keyspace(name).Ranges(ctx)
	if err != nil {
		return err
	}
	err = parallel.All(len(ranges), func(i int) error {
		store, err := replica(ranges[i], i+round)
		if err != nil || ranges[i].Leaseholder == store {
			return err
		}
		return db.TransferRange(ctx, ranges[i].ID, store)
	})
	if err != nil {
		return err
	}
	return Poll(ctx, 5*time.Second, func() (bool, error) { return leads(ctx, db, name, round) })
}

// replica returns the store of a range's i-th replica, ordered by store. Neighbouring ranges get different stores, so
// that the placement driver finds nothing to balance.
func replica(r client.RangeInfo, i int) (client.StoreID, error) {
	var stores []client.StoreID
	for _, x := range r.Replicas {
		if x.Role == "voter" {
			stores = append(stores, x.Store)
		}
	}
	if len(stores) != copies || len(stores) != len(r.Replicas) {
		return 0, fmt.Errorf("range %d has replicas %v", r.ID, r.Replicas)
	}
	slices.Sort(stores)
	return stores[i%copies], nil
}

func leads(ctx context.Context, db conn, name string, round int) (bool, error) {
	ranges, err := db.Keyspace(name).Ranges(ctx)
	if err != nil {
		return false, err
	}
	for i, r := range ranges {
		store, err := replica(r, i+round)
		if err != nil {
			return false, err
		}
		if r.Leaseholder != store {
			return false, fmt.Errorf("range %d is led by store %d, not %d", r.ID, r.Leaseholder, store)
		}
	}
	return true, nil
}

// verify compares the data with what clients were told.
func (l *Load) verify(records []record) error {
	there := make(map[string]record, len(records))
	last := ""
	for _, r := range records {
		if r.key <= last {
			return violates(r.key, "the scan is not in order: %q comes after %q", r.key, last)
		}
		last = r.key
		there[r.key] = r
	}
	for id, w := range l.writers {
		if err := verifyWriter(id, w, there); err != nil {
			return err
		}
	}
	for i, c := range l.counters {
		key := string(counterKey(i))
		r, found := there[key]
		delete(there, key)
		var value int64
		if found {
			var err error
			if value, err = strconv.ParseInt(r.value, 10, 64); err != nil {
				return violates(key, "the counter holds %q", r.value)
			}
		}
		if err := history.CheckCounter(c.adds, c.unknown, value); err != nil {
			return violates(key, "%s: %w", key, err)
		}
	}
	for g := range int(l.register.generations.Load()) {
		for i := range registers {
			delete(there, registerKey(g, i)) // registers are checked by their history
		}
	}
	for key := range there {
		return violates(key, "nobody wrote %q", key)
	}
	return nil
}

// verifyWriter checks the unique keys of one writer, and removes them from there.
func verifyWriter(id int, w *ledger, there map[string]record) error {
	for n := range w.len() {
		key := string(uniqueKey(id, n))
		o, ts := w.get(n)
		r, found := there[key]
		delete(there, key)
		switch {
		case o == acknowledged && !found:
			return violates(key, "%s was acknowledged at %d and is lost", key, ts)
		case o == acknowledged && r.timestamp != ts:
			return violates(key, "%s has the timestamp %d; its writer was told %d", key, r.timestamp, ts)
		case o == refused && found:
			return violates(key, "%s is there, and its writer was told that nothing was done", key)
		case found && r.value != string(uniqueValue([]byte(key))):
			return violates(key, "%s has the value %q", key, r.value)
		}
	}
	return nil
}

// Verdict counts what was checked and found correct. On an existing cluster, Operations, Registers and Timestamps cover
// only the time in which the operator was asked to inject faults.
type Verdict struct {
	Digest     string `json:"digest"` // digest of all data, which is the same on each replica
	Operations int    `json:"register_operations"`
	Registers  int    `json:"registers"`
	Timestamps int    `json:"timestamps"`
	Snapshots  int    `json:"snapshots"`
	Again      int    `json:"snapshots_again"`

	Events EventsVerdict `json:"events"`
}

// Judge compares everything that clients were told with the data on every replica. A *Violation describes a difference.
// REQUIRES: the load has stopped, and the cluster is healthy.
func (l *Load) Judge(ctx context.Context) (Verdict, error) {
	l.finalReads(ctx)
	if err := l.Failure(nil); err != nil {
		return Verdict{}, err
	}
	records, err := scan(ctx, l.admin, keyspace)
	if err == nil {
		err = l.verify(records)
	}
	if err != nil {
		return Verdict{}, err
	}
	events, err := l.judgeEvents(ctx)
	if err != nil {
		return Verdict{}, err
	}
	digests, err := l.digestEachReplica(ctx)
	if err != nil {
		return Verdict{}, err
	}
	for i, d := range digests {
		if d != digests[0] {
			return Verdict{}, violates("", "replicas differ: round %d read %s, the first %s", i, d, digests[0])
		}
	}
	if err := l.Failure(nil); err != nil {
		return Verdict{}, err
	}
	if err := l.judgeTransactions(ctx); err != nil {
		return Verdict{}, err
	}
	if err := l.judgeMerges(ctx); err != nil {
		return Verdict{}, err
	}
	v, err := l.judgeHistories()
	v.Digest, v.Events = digests[0], events
	return v, err
}

// judgeHistories checks the histories that clients recorded.
func (l *Load) judgeHistories() (Verdict, error) {
	ops := l.clock.Operations()
	v := Verdict{Operations: len(ops), Registers: int(l.register.generations.Load()) * registers}
	var key string
	err := history.CheckRegisters(ops, filepath.Join(l.dir, "history.html"))
	if err == nil {
		err = history.CheckValues(ops)
	}
	if err == nil && l.register.versioned {
		err = history.CheckVersions(ops)
	}
	if err == nil {
		err = history.CheckKeys(ops)
	}
	if e, ok := errors.AsType[*history.LinearizabilityError](err); ok {
		key = e.Key
	} else if e, ok := errors.AsType[*history.ValueError](err); ok {
		key = e.Read.Input.Key
	} else if e, ok := errors.AsType[*history.OrderError](err); ok {
		key = e.Key
	}
	if err != nil {
		return v, &Violation{Key: key, Reason: err}
	}
	all, again := l.cuts.list()
	v.Snapshots, v.Again = len(all), again
	if err := judgeCuts(all, ops, l.counters[:], l.writers); err != nil {
		return v, err
	}
	for i, w := range l.clients {
		v.Timestamps += len(w.session.events)
		if err := history.CheckOrder(w.session.events, history.OneSession); err != nil {
			return v, &Violation{Client: i + 1, Reason: fmt.Errorf("client %d: %w", i+1, err)}
		}
	}
	return v, nil
}

// AwaitHealthy waits until the given number of nodes is live and every range has its replicas and a leaseholder.
func (l *Load) AwaitHealthy(ctx context.Context, live int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, err := health.Await(ctx, l.admin.Status, uint64(live))
	return err
}
