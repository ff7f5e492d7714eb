package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/expiry"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/keys"
)

// Name prefixes of keyspaces that are being restored. Backups skip such keyspaces.
const (
	Unfinished = keys.RestoringPrefix // a restore is filling the keyspace, or was interrupted
	Unnamed    = keys.RestoredPrefix  // the keyspace is complete, and DB.RenameKeyspace gives it its real name
)

// listings is how often the keyspaces are listed before a backup gives up because they change all the time.
const listings = 10

// take takes the timestamp of the backup, and lists its keyspaces. snapshot is client.DB.Snapshot.
//
// Rule O2: A backup includes only keyspaces whose identity did not change.
// A keyspace must have the same ID before the timestamp is chosen, after it is chosen, and at the end of the backup
// (creator.dropped). A keyspace that is in only one of the first two lists may or may not exist at the timestamp, so
// take tries again. A keyspace that is dropped later is omitted and reported. Unless a follower makes it, the backup
// fails instead if the user selected that keyspace, or if another keyspace has taken its name.
//
// Keyspaces that a restore is filling are never included, and the backup fails if one of them receives its final name
// in the meantime. The placement driver confirms its term before it lists keyspaces (CallCurrentDriver in package
// heartbeat), so a deposed one cannot return a stale list.
//
// Without it: "orders" is dropped and recreated, and the backup silently contains an empty "orders". Or a restore
// finishes during the nightly backup, which then has no "orders" at all.
//
// Tests: TestKeyspacesThatChange, TestBackupIsOfOneTimestamp, TestKeyspaceCreatedBeforeTheTimestamp; in server,
// TestReplacedDriverAnswersNothing.
func (c *creator) take(ctx context.Context, snapshot func(context.Context, ...client.ReadOption) (*client.Snapshot, error)) error {
	for range listings {
		before, err := c.plan.chooseNow(ctx, c.db, !c.plan.byFollower())
		if err != nil {
			return err
		}
		c.clock, err = expiry.Ask(func() (at time.Time, err error) {
			fresh, err := c.plan.freshFor(ctx, c.db, before.chosen)
			if err != nil {
				return at, err
			}
			if c.snapshot, err = snapshot(ctx, fresh, client.Hold(cmp.Or(c.first, c.hold)).ForBackup()); err == nil {
				at = c.snapshot.Timestamp().Time()
			}
			return at, err
		})
		if err != nil {
			return err
		}
		after, err := c.plan.chooseNow(ctx, c.db, !c.plan.byFollower())
		if err == nil && slices.Equal(before.chosen, after.chosen) && slices.Equal(before.unfinished, after.unfinished) {
			c.plan.Keyspaces, c.plan.Unfinished = after.chosen, after.unfinished
			c.plan.UnfinishedNames = after.unfinishedNames
			return nil
		}
		c.release()
		if err != nil {
			return err
		}
	}
	return errors.New("keyspaces keep being created, dropped or restored: retry the backup later")
}

// freshFor returns the option for a snapshot that is fresh in the keyspaces of the backup. If the user has left out some
// keyspaces, their ranges need not be available. A timestamp of all keyspaces is tried first, because it wakes no range.
func (s selection) freshFor(ctx context.Context, db *client.DB, chosen []keyspace) (client.ReadOption, error) {
	if len(s.Selected)+len(s.Excluded) == 0 {
		return client.FreshSnapshot(), nil
	}
	briefly, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if all, err := db.Snapshot(briefly); err == nil {
		return client.AtTimestamp(all.Timestamp()), nil
	}
	fresh := make([]client.Timestamp, len(chosen)+1)
	err := parallel.Limited(ctx, len(chosen), smallAtOnce, func(ctx context.Context, i int) (err error) {
		ks := db.Keyspace(chosen[i].Name)
		if fresh[i], err = ks.Fresh(ctx, ks.All()); errors.As(err, new(*client.KeyspaceNotFoundError)) {
			return nil // the next list of the keyspaces shows that it was dropped
		}
		return err
	})
	if at := slices.Max(fresh); at != 0 {
		return client.AtTimestamp(at), err
	}
	return client.FreshSnapshot(), err
}

// choice is what a list of the cluster's keyspaces means for a backup.
type choice struct {
	chosen     []keyspace
	unfinished []uint32 // ids of the keyspaces that restores are filling

	unfinishedNames []string
}

// chooseNow lists the keyspaces of the selection. If strict is set, those that it names must exist.
func (s selection) chooseNow(ctx context.Context, db *client.DB, strict bool) (found choice, err error) {
	all, err := db.Keyspaces(ctx)
	if err != nil {
		return found, err
	}
	for _, name := range s.Selected {
		if strict && !slices.ContainsFunc(all, func(k client.KeyspaceInfo) bool { return k.Name == name && !k.BeingPlaced }) {
			return found, &client.KeyspaceNotFoundError{Name: name}
		}
	}
	return s.choose(db, all)
}

// choose returns the keyspaces of the selection among all.
func (s selection) choose(db *client.DB, all []client.KeyspaceInfo) (found choice, err error) {
	selected, err := s.withPartners(all)
	if err != nil {
		return found, err
	}
	for _, k := range all {
		wanted := slices.Contains(selected, k.Name)
		switch unfinished := keys.ForRestores(k.Name); {
		case wanted && unfinished:
			return found, fmt.Errorf("keyspace %q is being restored, so it may be incomplete", k.Name)
		case unfinished:
			found.unfinished = append(found.unfinished, k.ID)
			if len(s.Selected) == 0 {
				found.unfinishedNames = append(found.unfinishedNames, k.Name)
			}
		case k.BeingPlaced: // it has no history yet (rule L45)
		case wanted || len(s.Selected) == 0 && !slices.Contains(s.Excluded, k.Name):
			found.chosen = append(found.chosen, newKeyspace(db, k))
		}
	}
	return found, nil
}

// dropped compares the keyspaces of the plan with those that exist, and returns the ids of those that were dropped
// meanwhile. They are left out, unless the user chose them (rule O2).
//
// It is an error if another keyspace has got the name of one, or if a restore has given a keyspace its real name. The
// backup would have neither the old nor the new one, and seem to have all. A follower's backup goes on in all these
// cases, because the log has the new one.
func (c *creator) dropped(ctx context.Context) (gone map[uint32]bool, err error) {
	all, err := c.db.Keyspaces(ctx)
	if err != nil {
		return nil, err
	}
	gone = make(map[uint32]bool)
	exist := make(map[uint32]string)
	taken := make(map[string]bool)
	logged := c.plan.byFollower()
	for _, k := range all {
		exist[k.ID], taken[k.Name] = k.Name, true
		if !logged && len(c.plan.Selected) == 0 && !slices.Contains(c.plan.Excluded, k.Name) &&
			slices.Contains(c.plan.Unfinished, k.ID) && !keys.ForRestores(k.Name) {
			return nil, &KeyspaceChangedError{Name: k.Name, Again: true}
		}
	}
	for _, k := range c.plan.Keyspaces {
		switch {
		case exist[k.ID] == k.Name:
		case !logged && (taken[k.Name] || exist[k.ID] != ""):
			return nil, &KeyspaceChangedError{Name: k.Name, Again: true}
		case !logged && len(c.plan.Selected) > 0:
			return nil, &KeyspaceChangedError{Name: k.Name}
		default:
			gone[k.ID] = true
		}
	}
	return gone, nil
}

// KeyspaceChangedError says that a keyspace was dropped or restored while it was backed up. Make the backup again.
type KeyspaceChangedError struct {
	Name  string
	Again bool // the name refers to a different keyspace than before
}

func (e *KeyspaceChangedError) Error() string {
	if e.Again {
		return fmt.Sprintf("keyspace %q was created again, or restored, while the backup was made: make the backup again, or leave the keyspace out", e.Name)
	}
	return fmt.Sprintf("keyspace %q was dropped while it was backed up", e.Name)
}
