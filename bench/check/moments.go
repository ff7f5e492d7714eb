package check

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/lockqueue"
)

const (
	// maxCopied is the number of records without a TTL that a moment copies of each keyspace. The others only go into a
	// digest, which stands under the key restKey.
	maxCopied = 20_000
	restKey   = "\xffthe digest of the other records"
	// expiryError is by how much a restore may change the time at which a record expires (rule O9).
	expiryError = time.Minute
)

// moment is the content of all keyspaces at one timestamp, without locks.
type moment struct {
	at        client.Timestamp
	keyspaces map[string]map[string]copied
	records   int64
}

// copied is a record without its timestamp, which a restore changes.
type copied struct {
	value   string
	expires client.Timestamp
}

// readMoment reads a snapshot.
func readMoment(ctx context.Context, db *client.DB, opts ...client.ReadOption) (*moment, error) {
	all, err := db.Keyspaces(ctx)
	if err != nil {
		return nil, err
	}
	s, err := db.Snapshot(ctx, opts...)
	if err != nil {
		return nil, err
	}
	m := &moment{at: s.Timestamp(), keyspaces: make(map[string]map[string]copied)}
	for _, k := range all {
		if err := m.read(ctx, k.Name, s.Keyspace(k.Name)); err != nil {
			return nil, fmt.Errorf("reading %s: %w", k.Name, err)
		}
	}
	return m, nil
}

func (m *moment) read(ctx context.Context, name string, ks *client.SnapshotKeyspace) error {
	records := make(map[string]copied)
	rest := sha256.New()
	permanent := 0
	for item, err := range ks.Scan(ctx, ks.All()) {
		if err != nil {
			return err
		}
		if lockqueue.IsRecord(item.Key, item.Value) {
			continue
		}
		m.records++
		if item.Expires == 0 {
			permanent++
		}
		if item.Expires == 0 && permanent > maxCopied {
			fmt.Fprintf(rest, "%d %d %s%s", len(item.Key), len(item.Value), item.Key, item.Value)
		} else {
			records[string(item.Key)] = copied{string(item.Value), item.Expires}
		}
	}
	records[restKey] = copied{value: fmt.Sprintf("%x", rest.Sum(nil)[:8])}
	m.keyspaces[name] = records
	return nil
}

// compare returns a violation unless got, which was read after a restore, has the records of m that have not expired, and no
// others.
func (m *moment) compare(got *moment) error {
	for _, name := range slices.Sorted(maps.Keys(m.keyspaces)) {
		wanted, restored := m.keyspaces[name], got.keyspaces[name]
		if restored == nil {
			return violates("", "the keyspace %s is missing", name)
		}
		for _, key := range slices.Sorted(maps.Keys(wanted)) {
			want := wanted[key]
			have, found := restored[key]
			switch {
			case !found && (want.expires == 0 || want.expires.Time().After(got.at.Time().Add(expiryError))):
				return violates(key, "%s:%q is missing, and the snapshot has %q", name, key, want.value)
			case !found:
			case have.value != want.value:
				return violates(key, "%s:%q is %q, and the snapshot has %q", name, key, have.value, want.value)
			case have.expires.Time().Sub(want.expires.Time()).Abs() > expiryError:
				return violates(key, "%s:%q expires at %s, and in the snapshot at %s", name, key, have.expires, want.expires)
			}
		}
		for key, have := range restored {
			if _, found := wanted[key]; !found {
				return violates(key, "%s:%q is %q, and the snapshot lacks it", name, key, have.value)
			}
		}
	}
	return nil
}
