package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
)

// locate finds a moment, and reads its definitions. A backup or a segment that can't be read is an error, not a reason to
// take an older moment.
func (r *Repository) locate(ctx context.Context, o MomentOptions) (*Moment, error) {
	if o.Backup != "" && o.At == 0 {
		return r.momentOf(r.complete(ctx, o.Backup, o.Keyspaces...))
	}
	if o.Backup != "" {
		return r.locateAfter(ctx, o)
	}
	places, err := r.placesFor(ctx, o.Cluster)
	if err != nil {
		return nil, err
	}
	if o.At == 0 || o.At == Newest {
		if o.At, err = r.lastLogged(ctx, places, o.Keyspaces); err != nil {
			return nil, err
		}
		m, err := r.momentOf(r.newestWith(ctx, places, o.Keyspaces, len(o.Keyspaces) == 0))
		if o.At == 0 || err == nil && m.at >= o.At {
			return m, err
		}
	}
	return r.locateAt(ctx, places, o)
}

func (r *Repository) momentOf(p place, m *manifest, err error) (*Moment, error) {
	if err != nil {
		return nil, err
	}
	found := &Moment{repo: r, place: p, base: m.info(), manifest: m, at: m.at(), log: r.log(p.cluster, m.selection), saved: map[uint32]bool{}}
	for _, k := range m.Keyspaces {
		found.saved[k.ID] = true
	}
	return found, nil
}

// locateAfter finds a moment from a given full backup.
func (r *Repository) locateAfter(ctx context.Context, o MomentOptions) (*Moment, error) {
	m, err := r.momentOf(r.complete(ctx, o.Backup))
	if err != nil {
		return nil, err
	}
	if o.At == Newest {
		last, _, err := m.log.newest(ctx, Newest, 0)
		if err != nil {
			return nil, err
		}
		o.At = max(m.at, last.end.at)
	}
	if err := m.advance(ctx, o); err != nil {
		return nil, r.notRestorable(ctx, m.place.cluster, o.At, err)
	}
	return m, nil
}

// locateAt finds a moment from the newest full backup before it that leads there.
func (r *Repository) locateAt(ctx context.Context, places []place, o MomentOptions) (*Moment, error) {
	var failed error
	tried := make(map[changeLog]bool)
	for _, p := range places {
		if p.time().After(o.At.Time()) {
			continue
		}
		names, err := r.files.List(ctx, p.folder())
		if err != nil {
			return nil, r.unreachable(err)
		}
		if !isComplete(names) {
			continue
		}
		saved, err := r.manifest(ctx, p)
		if err != nil {
			return nil, cmp.Or(failed, r.unreadable(ctx, err, "the last backup before "+timeOf(o.At), "name an older one by its id"))
		}
		m, _ := r.momentOf(p, saved, nil)
		if m.at > o.At || tried[m.log] || !saved.mayHave(o.Keyspaces) {
			continue
		}
		if err = m.advance(ctx, o); err == nil {
			return m, nil
		}
		// An older backup of the same log helps only if it has a keyspace that this one lacks.
		tried[m.log] = !errors.Is(err, errNotSaved)
		if failed == nil || errors.Is(failed, errNoLog) {
			failed = err
		}
	}
	if len(places) == 0 {
		return nil, &NotFoundError{Repository: r.name}
	}
	return nil, r.notRestorable(ctx, places[0].cluster, o.At, cmp.Or(failed, errors.New("no full backup of these keyspaces is as old")))
}

// advance makes m, which is a full backup, the moment that the options name.
func (m *Moment) advance(ctx context.Context, o MomentOptions) error {
	switch name, lacks := m.manifest.lacks(o.Keyspaces); {
	case o.At < m.at:
		return fmt.Errorf("backup %s is later, of %s", m.place.id, timeOf(m.at))
	case o.At > m.at:
		return m.continueTo(ctx, o)
	case lacks:
		return fmt.Errorf("keyspace %q %w", name, errNotSaved)
	}
	return nil
}

// notRestorable explains why a moment of a cluster can't be restored. A cluster that replaces a lost one may have backups
// of its own already, so the error also names a backup of another cluster that leads to the moment.
func (r *Repository) notRestorable(ctx context.Context, cluster string, at client.Timestamp, cause error) error {
	intervals, err := r.Intervals(ctx)
	places, failed := r.places(ctx)
	if err != nil || failed != nil {
		return cause
	}
	e := &NotRestorableError{At: at, Cause: cause}
	for _, in := range intervals {
		if in.Cluster == cluster {
			e.Intervals = append(e.Intervals, in)
		} else if in.From <= at && at <= in.To {
			for b, err := range r.log(in.Cluster, selection{in.Selected, in.Excluded}).backups(ctx, places) {
				if err == nil && b.complete && b.at() <= at && e.Other == "" {
					e.Other = b.Backup
				}
			}
		}
	}
	return e
}

// unreadable adds advice to the error of a file. If the key does not fit the repository, no other file would help.
func (r *Repository) unreadable(ctx context.Context, err error, what, advice string) error {
	if (errors.Is(err, errOtherKey) || errors.Is(err, errSealed)) && r.checkKey(ctx) != nil {
		advice = "give the key file that the repository was made with (--key-file)"
	}
	return fmt.Errorf("%s can't be read; %s: %w", what, advice, err)
}

// lastLogged returns the end of the newest segment that may have some keyspaces; 0 if there is none.
func (r *Repository) lastLogged(ctx context.Context, places []place, keyspaces []string) (last client.Timestamp, err error) {
	logs, err := r.logs(ctx, places)
	for _, l := range logs {
		name, ok, err := l.newest(ctx, Newest, 0)
		if err != nil {
			return 0, err
		}
		if !ok || name.end.at < last {
			continue
		}
		s, _, err := l.read(ctx, name)
		if err != nil {
			return 0, r.unreadable(ctx, err, "the newest segment", "restore as of "+name.after.at.String()+" (--at), or name a backup by its id")
		}
		if s.mayHave(keyspaces) {
			last = name.end.at
		}
	}
	return last, err
}

// mayHave reports whether the selection covers some keyspaces, if they exist; none stands for a restore of all.
func (s selection) mayHave(keyspaces []string) bool {
	if len(s.Selected) > 0 && len(keyspaces) == 0 {
		return false
	}
	return !slices.ContainsFunc(keyspaces, func(name string) bool {
		selected := len(s.Selected) == 0 || slices.Contains(s.Selected, name) || slices.Contains(s.Selected, keys.Partner(name))
		return !selected || slices.Contains(s.Excluded, name)
	})
}

// ErrSeveralClusters says that a backup must be named, because the newest one may be that of the wrong cluster.
var ErrSeveralClusters = errors.New("the repository has backups of several other clusters: name one by its id")

// placesFor returns the backups of a cluster or, if it has none, those of the repository's only cluster.
func (r *Repository) placesFor(ctx context.Context, cluster string) ([]place, error) {
	places, err := r.places(ctx)
	switch {
	case err != nil:
		return nil, err
	case slices.ContainsFunc(places, func(p place) bool { return p.cluster == cluster }):
		return slices.DeleteFunc(places, func(p place) bool { return p.cluster != cluster }), nil
	case slices.ContainsFunc(places, func(p place) bool { return p.cluster != places[0].cluster }):
		return nil, ErrSeveralClusters
	}
	return places, nil
}

// newestWith returns the newest complete backup that has some keyspaces. ofAll: it must have been made of all that there were.
func (r *Repository) newestWith(ctx context.Context, places []place, keyspaces []string, ofAll bool) (place, *manifest, error) {
	missing := &NotFoundError{Repository: r.name, Wanted: keyspaces}
	for _, p := range places {
		names, err := r.files.List(ctx, p.folder())
		if err != nil {
			return p, nil, r.unreachable(err)
		}
		if !isComplete(names) {
			continue
		}
		m, err := r.manifest(ctx, p)
		if err != nil {
			return p, nil, r.unreadable(ctx, err, "the newest backup", "name an older one by its id")
		}
		if _, lacks := m.lacks(keyspaces); !lacks && (!ofAll || len(m.Selected) == 0) {
			return p, m, nil
		}
		if missing.Newest == nil {
			missing.Newest = m.info().Keyspaces
		}
	}
	return place{}, nil, missing
}

// lacks returns the first of some keyspaces that the backup does not have.
func (m *manifest) lacks(keyspaces []string) (name string, lacks bool) {
	for _, name := range keyspaces {
		if _, ok := m.named(name); !ok {
			return name, true
		}
	}
	return "", false
}
