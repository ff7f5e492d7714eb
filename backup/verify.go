package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/backup/internal/changelog"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
)

// VerifyOptions configure Repository.Verify.
type VerifyOptions struct {
	// Keyspaces must be in the backup. The whole backup is verified in any case.
	Keyspaces []string
	Progress  Progress // counts the bytes of the files; nil: not wanted
	Segments  Progress // then counts the segments of a continuous backup
	// Cluster is the id of the cluster whose newest backup is meant, as in a restore to that cluster. Without it and without
	// the id of a backup, the error for a shared repository is ErrSeveralClusters.
	Cluster string
}

// find returns the place of a backup, and the names of its files.
func (r *Repository) find(ctx context.Context, id string) (p place, names []string, err error) {
	places, err := r.places(ctx)
	if err != nil {
		return p, nil, err
	}
	if at := slices.IndexFunc(places, func(p place) bool { return p.id == id }); at >= 0 {
		names, err = r.contents(ctx, places[at])
		if err != nil || len(names) > 0 {
			return places[at], names, err
		}
	}
	return p, nil, &NotFoundError{ID: id, Repository: r.name}
}

// NotFoundError says that a repository does not have a backup.
type NotFoundError struct {
	ID         string // empty: no complete backup has what is wanted
	Repository string
	Wanted     []string // without an id: the keyspaces that were asked for; empty: all
	Newest     []string // without an id: the keyspaces of the newest complete backup; nil if there is none
}

func (e *NotFoundError) Error() string {
	switch {
	case e.ID != "":
		return fmt.Sprintf("%s has no backup %s", e.Repository, e.ID)
	case e.Newest == nil:
		return e.Repository + " has no complete backup"
	}
	wanted := "all keyspaces"
	if len(e.Wanted) > 0 {
		wanted = strings.Join(e.Wanted, ", ")
	}
	return fmt.Sprintf("%s has no complete backup of %s; the newest has %s only: select keyspaces from it (-k)",
		e.Repository, wanted, strings.Join(e.Newest, ", "))
}

// errIncomplete says that a backup can't be read.
var errIncomplete = errors.New("it is incomplete: its process was stopped, or is still running")

// complete returns the place and the manifest of a complete backup that has some keyspaces.
func (r *Repository) complete(ctx context.Context, id string, keyspaces ...string) (place, *manifest, error) {
	p, names, err := r.find(ctx, id)
	if err == nil && !isComplete(names) {
		err = fmt.Errorf("backup %s: %w", id, errIncomplete)
	}
	if err != nil {
		return p, nil, err
	}
	m, err := r.manifest(ctx, p)
	if err == nil {
		if name, lacks := m.lacks(keyspaces); lacks {
			err = fmt.Errorf("backup %s has no keyspace %q", p.id, name)
		}
	}
	return p, m, err
}

func (r *Repository) toVerify(ctx context.Context, id string, o VerifyOptions) (place, *manifest, error) {
	if id != "" {
		return r.complete(ctx, id, o.Keyspaces...)
	}
	places, err := r.placesFor(ctx, o.Cluster)
	if err != nil {
		return place{}, nil, err
	}
	return r.newestWith(ctx, places, o.Keyspaces, false)
}

// Verify reads a whole backup, and checks the checksums of its files and the order of its records. It needs no cluster.
// An empty id selects the newest complete backup that has o.Keyspaces. An error about a file is a *FileError.
//
// If a continuous backup has the same keyspaces, Verify also reads its segments, and checks that none is missing: those
// after the backup with the id, or without an id those after the oldest backup.
func (r *Repository) Verify(ctx context.Context, id string, o VerifyOptions) (Info, error) {
	p, m, err := r.toVerify(ctx, id, o)
	if err == nil {
		_, err = r.plan(ctx, p) // Keep reads it
	}
	if err != nil {
		return Info{}, err
	}
	info := m.info()
	read := newCounter(o.Progress, info.Stored)
	type check struct {
		stored, bytes int64
		run           func() ([]byte, error)
	}
	var checks []check
	for _, f := range m.Functions {
		checks = append(checks, check{f.Stored, maxModule, func() ([]byte, error) { return r.module(ctx, p, f) }})
	}
	if m.Pending != nil {
		for _, f := range m.Pending.Files {
			checks = append(checks, check{0, fullEntries, func() ([]byte, error) { return nil, r.entries(ctx, p.folder(), []entryFile{f}, ignore) }})
		}
	}
	for i := range m.Parts {
		layout := m.keyspace(i).layout()
		for j, f := range m.Parts[i].Files {
			end := m.end(i)
			if j+1 < len(m.Parts[i].Files) {
				end = m.Parts[i].Files[j+1].First
			}
			checks = append(checks, check{f.Stored, f.Bytes, func() ([]byte, error) { return r.records(ctx, p, f, layout, end) }})
		}
	}
	err = eachBySize(ctx, checks, atOnce, func(c check) int64 { return c.bytes }, func(c check) error {
		defer read.advance(c.stored)
		_, err := c.run()
		return err
	})
	if err != nil {
		return info, err
	}
	log, from := r.log(p.cluster, m.selection), info.Timestamp
	if id == "" {
		if from, err = log.oldestBackup(ctx, from, func(b planned) bool { return b.complete }); err != nil {
			return info, err
		}
	}
	err = log.verify(ctx, from, o.Segments, &info)
	return info, err
}

func ignore(changelog.Entry) error { return nil }

// verify reads the segments that moments from a timestamp on need, with their definitions and modules. It adds their
// number and what they have left out to info.
func (l changeLog) verify(ctx context.Context, from client.Timestamp, progress Progress, info *Info) error {
	all, err := l.segments(ctx, from, Newest)
	if err != nil {
		return err
	}
	exists, needed := make(map[link]bool), make(map[link]bool)
	for _, n := range all {
		exists[n.end] = true
		if n.end.at > from && !exists[n.after] {
			return l.missing(n)
		} else if n.end.at > from {
			needed[n.end], needed[n.after] = true, true
		}
	}
	all = slices.DeleteFunc(all, func(n segmentName) bool { return !needed[n.end] })
	done, checked := newCounter(progress, int64(len(all))), make(map[string]bool)
	info.Segments = len(all)
	return l.each(ctx, all, func(s *segment) error {
		done.advance(1)
		if checked[s.Definitions.Name] {
			return nil
		}
		checked[s.Definitions.Name] = true
		d, err := l.definitions(ctx, s)
		if err != nil {
			return err
		}
		for _, o := range d.Omitted {
			if !slices.Contains(info.Omitted, o) {
				info.Omitted = append(info.Omitted, o)
			}
		}
		for i := 0; err == nil && i < len(d.Functions); i++ {
			if f := d.Functions[i]; !checked[f.File] {
				checked[f.File] = true
				_, err = l.repo.module(ctx, place{}, f)
			}
		}
		return err
	}, ignore)
}

// stored returns the content of a file that a manifest describes.
func (r *Repository) stored(ctx context.Context, k kind, name string, s stored, limit int64) ([]byte, error) {
	file, err := r.files.Get(ctx, name, s.Stored)
	if err != nil {
		return nil, r.wrong(name, err)
	}
	if int64(len(file)) != s.Stored || !bytes.Equal(file[sumAt:headerLen], s.Sum) {
		return nil, r.wrong(name, errDamaged)
	}
	content, err := r.codec.decode(k, name, file, limit)
	return content, r.wrong(name, err)
}

// module returns the module of a function.
func (r *Repository) module(ctx context.Context, p place, f function) ([]byte, error) {
	return r.stored(ctx, functionFile, cmp.Or(f.folder, p.folder())+"/"+f.File, f.stored, maxModule)
}

// records returns the records of a file, which lie before the position end, as a packed batch. It checks them: the
// caller need not look for errors of the packed.Reader.
func (r *Repository) records(ctx context.Context, p place, f file, layout keys.Layout, end []byte) ([]byte, error) {
	name := p.file(f.Name)
	batch, err := r.stored(ctx, dataFile, name, f.stored, maxFileData)
	if err != nil {
		return nil, err
	}
	return batch, r.wrong(name, checkRecords(batch, f, layout, end))
}

var errRecords = errors.New("it is damaged: its records do not match the manifest")

func checkRecords(batch []byte, f file, layout keys.Layout, end []byte) error {
	var before []byte
	records, size := int64(0), int64(0)
	reader := packed.NewReader(batch)
	for reader.Next() {
		if layout.CheckUserKey(reader.Key()) != nil || keys.CheckValue(reader.Value()) != nil {
			return errRecords
		}
		at := position(layout, reader.Key())
		if before == nil && !bytes.Equal(at, f.First) || before != nil && bytes.Compare(before, at) >= 0 {
			return errRecords
		}
		before = at
		records++
		size += int64(len(reader.Key()) + len(reader.Value()))
	}
	if reader.Err() != nil || records != f.Records || size != f.Bytes || end != nil && bytes.Compare(before, end) >= 0 {
		return errRecords
	}
	return nil
}
