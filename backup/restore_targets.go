package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/locuskv/locus/backup/internal/pending"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

// choose lists the keyspaces to restore, and checks that they can have their names.
func (s *restorer) choose(ctx context.Context) error {
	existing, err := s.db.Keyspaces(ctx)
	if err != nil {
		return err
	}
	for name := range s.o.As {
		if _, ok := s.manifest.named(name); !ok {
			return fmt.Errorf("backup %s has no keyspace %q", s.place.id, name)
		}
	}
	taken := make(map[string]bool)
	byName := make(map[string]client.KeyspaceInfo)
	parts := make(map[uint32][]part)
	for _, k := range existing {
		byName[k.Name] = k
	}
	for _, p := range s.manifest.Parts {
		parts[p.Keyspace] = append(parts[p.Keyspace], p)
	}
	saved, err := s.completeTables(byName)
	if err != nil {
		return err
	}
	for _, k := range saved {
		as := s.o.As[k.Name]
		skip := !s.wanted(k.Name)
		if !skip && len(s.o.Keyspaces) == 0 && as == "" {
			if skip, err = s.spares(ctx, k, byName); err != nil {
				return err
			}
		}
		if skip {
			continue
		}
		t := &target{keyspace: k, parts: parts[k.ID], name: cmp.Or(as, k.Name)}
		if err := keys.CheckName(t.name); err != nil {
			return err
		}
		if keys.ForRestores(t.name) {
			return fmt.Errorf("a keyspace can't be restored as %q: backups leave out such names, which are reserved for restores", t.name)
		}
		if taken[t.name] {
			return fmt.Errorf("two keyspaces would be restored as %q", t.name)
		}
		taken[t.name] = true
		t.replaces, t.quota = byName[t.name].ID, cmp.Or(byName[t.name].Quota, k.Quota)
		if t.quota > 0 && s.version < quotas {
			reason := fmt.Sprintf("a quota of %d bytes needs cluster version %d: see locus upgrade", t.quota, quotas)
			t.quota, s.done.Omitted = 0, append(s.done.Omitted, Omission{Kind: "quota", Keyspace: k.Name, Reason: reason})
		}
		if t.Audited && version.Number(s.version) < version.Erasure {
			t.Audited, s.done.Omitted = false, append(s.done.Omitted, Omission{Kind: "audit", Keyspace: k.Name, Reason: "it needs cluster version 20"})
		}
		if free, err := s.isFree(ctx, t); err != nil {
			return err
		} else if !free {
			return fmt.Errorf("%w: --as (RestoreOptions.As) restores under another name, --replace drops it", &client.KeyspaceExistsError{Name: t.name})
		}
		s.chooseRules(t, byName)
		s.targets = append(s.targets, t)
	}
	return nil
}

// wanted reports whether the options select a keyspace of the backup.
func (s *restorer) wanted(name string) bool {
	return name != "" && (len(s.o.Keyspaces) == 0 || slices.Contains(s.o.Keyspaces, name)) && !slices.Contains(s.o.Exclude, name)
}

// exclude checks RestoreOptions.Exclude, because a misspelled name would let its keyspace be replaced, and adds the other
// halves of protected tables. It also reports what the backup itself has excluded.
func (s *restorer) exclude() error {
	if len(s.o.Keyspaces) > 0 && len(s.o.Exclude) > 0 {
		return errors.New("a restore of selected keyspaces already excludes all others")
	}
	for _, name := range s.o.Exclude {
		if k, ok := s.manifest.named(name); k.Protected {
			s.o.Exclude = append(slices.Clip(s.o.Exclude), keys.Partner(name))
		} else if !ok && !slices.Contains(s.nearby, name) && !slices.Contains(s.manifest.Excluded, name) {
			return fmt.Errorf("the backup has no keyspace %q to exclude", name)
		}
	}
	for _, name := range s.manifest.Excluded {
		if s.wanted(name) {
			reason := "the backup was made with --exclude; -k restores it from another backup, if there is one"
			s.manifest.Omitted = append(s.manifest.Omitted, Omission{Kind: "records", Keyspace: name, Reason: reason})
		}
	}
	return nil
}

// spares reports whether a restore of all keyspaces leaves one out because it is unused. That applies to "default", and to a
// live keyspace that may have been created after the moment, which would otherwise be emptied.
func (s *restorer) spares(ctx context.Context, k keyspace, live map[string]client.KeyspaceInfo) (bool, error) {
	if k.Name == "default" {
		return s.isUnused(ctx, k)
	}
	halves := []keyspace{k}
	if partner, ok := s.manifest.named(keys.Partner(k.Name)); ok {
		halves = append(halves, partner)
	}
	for _, half := range halves {
		if !s.recent[half.ID] || live[half.Name].ID == 0 {
			return false, nil
		}
		if unused, err := s.isUnused(ctx, half); err != nil || !unused {
			return false, err
		}
	}
	reason := "it was empty at that time or did not exist yet, and stays as it is; -k restores it empty"
	s.done.Omitted = append(s.done.Omitted, Omission{Kind: "records", Keyspace: k.Name, Reason: reason})
	return true, nil
}

// isFree says whether t can get its name: no other keyspace has it, or that one may be dropped. Each new cluster has a
// keyspace "default", so one without records may be dropped without RestoreOptions.Replace.
func (s *restorer) isFree(ctx context.Context, t *target) (bool, error) {
	if t.replaces == 0 || s.o.Replace {
		return true, nil
	}
	return s.isEmptyDefault(ctx, t.name)
}

// isEmptyDefault reports whether a keyspace of the cluster is "default", and has no records.
func (s *restorer) isEmptyDefault(ctx context.Context, name string) (bool, error) {
	if name != "default" {
		return false, nil
	}
	ks := s.db.Keyspace(name)
	for _, err := range ks.Scan(ctx, ks.All(), client.Limit(1), client.KeysOnly()) {
		return false, err
	}
	return true, nil
}

// isUnused reports whether a keyspace has neither records nor pending work. Before load, only the full backup's records count.
func (s *restorer) isUnused(ctx context.Context, k keyspace) (bool, error) {
	if len(s.segments) == 0 || s.index == nil {
		if pieces(s.manifest.partsOf(k.ID))[0].file != nil {
			return false, nil
		}
	} else {
		for _, err := range s.Scan(ctx, client.RangeInfo{Keyspace: k.Name}) {
			return false, err
		}
	}
	if s.manifest.Pending == nil || s.o.NoJobs {
		return true, nil
	}
	if slices.ContainsFunc(s.manifest.jobs().Definitions, func(j job) bool {
		return j.Kind != client.JobSchedule && (j.On.ID == k.ID || j.Into.ID == k.ID)
	}) {
		return false, nil
	}
	waits, err := pending.Waits(s.index.Records, k.layout().All())
	return !waits, err
}
