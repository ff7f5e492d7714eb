package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// find reads the manifest of the backup to restore. Without an id that is the newest complete one that has the wanted
// keyspaces. One that can't be read is an error, not a reason to take an older one.
func (s *restorer) find(ctx context.Context, id string) (err error) {
	status, err := s.db.Status(ctx)
	if err != nil {
		return err
	}
	s.version = status.Upgrade.Version
	if id != "" {
		s.place, s.manifest, err = s.repo.complete(ctx, id, s.o.Keyspaces...)
		return err
	}
	places, err := s.repo.placesFor(ctx, status.ClusterID)
	if err != nil {
		return err
	}
	s.place, s.manifest, err = s.repo.newestWith(ctx, places, s.o.Keyspaces, len(s.o.Keyspaces) == 0)
	return err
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
			return p, nil, fmt.Errorf("the newest backup can't be read; name an older one by its id: %w", err)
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
		if !slices.ContainsFunc(m.Keyspaces, func(k keyspace) bool { return k.Name == name }) {
			return name, true
		}
	}
	return "", false
}
