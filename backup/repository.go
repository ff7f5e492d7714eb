package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/locuskv/locus/backup/s3"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/base/vfs"
)

// Options configure Open. The zero value is for backups that are not encrypted.
type Options struct {
	// KeyFile is the name of a file with at least 32 random bytes. All files are encrypted and authenticated with it.
	// Without the key file such a backup can't be read.
	KeyFile string
}

// Repository is a place for backups of any number of clusters. It is safe for concurrent use, also by several processes.
type Repository struct {
	name  string // for users
	files storage
	codec *codec
}

// Open returns the repository with the given name: a directory, or s3://bucket/folder. Package s3 says which environment
// variables have the credentials and the server. Open does no I/O, except to read the key file and credentials.
func Open(name string, o Options) (*Repository, error) {
	secret, err := readKey(o.KeyFile)
	if err != nil {
		return nil, err
	}
	r := &Repository{name: name, codec: newCodec(secret)}
	switch scheme, _, remote := strings.Cut(name, "://"); {
	case name == "":
		return nil, errors.New("the name of the repository is empty")
	case remote && strings.HasPrefix(name, s3.Scheme):
		r.files, err = s3.Open(name)
	case remote:
		return nil, fmt.Errorf("a repository is a directory or %sBUCKET/FOLDER, not %s://", s3.Scheme, scheme)
	default:
		r.files = &directory{vfs.OS(), name}
	}
	return r, err
}

// The sizes of key files, in bytes.
const (
	minKey = 32
	maxKey = 4096
)

// readKey reads a key file. An end of line at its end does not count, because editors add one. The length is checked after
// reading, because the file may be a pipe from a command that has failed.
func readKey(name string) ([]byte, error) {
	if name == "" {
		return nil, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	defer f.Close()
	key, err := io.ReadAll(io.LimitReader(f, maxKey+1))
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	if len(key) < minKey || len(key) > maxKey {
		size := fmt.Sprint(len(key))
		if len(key) > maxKey {
			size = fmt.Sprintf("more than %d", maxKey)
		}
		return nil, fmt.Errorf("key file: %s has %s bytes, and a key has %d to %d: make one with openssl rand -hex 32", name, size, minKey, maxKey)
	}
	return bytes.TrimSuffix(bytes.TrimSuffix(key, []byte("\n")), []byte("\r")), nil
}

// Name returns the name that the repository was opened with.
func (r *Repository) Name() string { return r.name }

// Info describes a backup.
type Info struct {
	ID        string // it begins with the time of the data, in UTC
	Cluster   string // id of the cluster that was backed up
	Time      time.Time
	Timestamp client.Timestamp // of the data; 0 if Problem is set
	Complete  bool             // an incomplete backup can't be restored
	Selected  []string         // the keyspaces that CreateOptions chose; empty: all
	Excluded  []string         // the keyspaces that CreateOptions excluded
	Keyspaces []string
	Functions int
	Records   int64
	Bytes     int64 // of keys and values
	Stored    int64 // size of the files
	// Dropped are the keyspaces that were dropped while the backup was made. They are not in it.
	Dropped []string
	// Jobs are the ids of the triggers, schedules and window jobs whose definitions it has.
	Jobs []string
	// Omitted are the sinks, other jobs and tasks that its keyspaces had, and what its user was not allowed to see.
	// Repository.Verify adds what the segments have left out.
	Omitted []Omission
	// Users says that it has the users, with their grants and limits.
	Users bool
	// Segments is how many segments of a continuous backup Repository.Verify has read.
	Segments int
	// Problem says why the description of the backup can't be read. The fields above that come from it are not set.
	Problem error
}

func (m *manifest) info() Info {
	i := m.plan.info()
	i.Complete = true
	i.Functions = len(m.Functions)
	i.Dropped = m.Dropped
	i.Omitted, i.Users = slices.Concat(m.Omitted, m.jobs().Omitted), m.Users != nil
	for _, j := range m.jobs().Definitions {
		i.Jobs = append(i.Jobs, j.ID)
	}
	for _, p := range m.Parts {
		for _, f := range p.Files {
			i.Records += f.Records
			i.Bytes += f.Bytes
			i.Stored += f.Stored
		}
	}
	for _, f := range m.Functions {
		i.Stored += f.Stored
	}
	return i
}

func (p *plan) info() Info {
	at := client.Timestamp(p.Timestamp)
	i := Info{ID: p.Backup, Cluster: p.Cluster, Timestamp: at, Time: at.Time(), Selected: p.Selected, Excluded: p.Excluded}
	for _, k := range p.Keyspaces {
		i.Keyspaces = append(i.Keyspaces, k.Name)
	}
	return i
}

// place is the folder of a backup.
type place struct{ cluster, id string }

func (p place) folder() string                { return p.cluster + "/" + p.id }
func (p place) file(name string) string       { return p.folder() + "/" + name }
func (p place) time() (at time.Time)          { at, _ = time.Parse(idTime, p.id[:len(idTime)]); return at }
func (r *Repository) path(name string) string { return strings.TrimSuffix(r.name, "/") + "/" + name }

const idTime = "20060102T150405Z"

// newID returns an id for a backup of data of the given time. The order of ids is that of their times: the time in seconds
// is followed by 4 hexadecimal digits of its fraction, and 4 random ones.
func newID(at time.Time) string {
	fraction := at.Nanosecond() << 16 / int(time.Second)
	return fmt.Sprintf("%s-%04x%s", at.UTC().Format(idTime), fraction, randomName()[4:])
}

var idForm = regexp.MustCompile(`^\d{8}T\d{6}Z-[0-9a-f]{8}$`)

// places returns the folders of all backups, the newest first. Other files and folders are ignored.
func (r *Repository) places(ctx context.Context) (all []place, err error) {
	clusters, err := r.root(ctx)
	if err != nil {
		return nil, err
	}
	for _, cluster := range clusters {
		if !isCluster(cluster) {
			continue
		}
		ids, err := r.files.List(ctx, cluster)
		if err != nil {
			return nil, r.unreachable(err)
		}
		for _, id := range ids {
			if idForm.MatchString(id) {
				all = append(all, place{cluster, id})
			}
		}
	}
	slices.SortFunc(all, func(a, b place) int { return cmp.Or(cmp.Compare(b.id, a.id), cmp.Compare(a.cluster, b.cluster)) })
	return all, nil
}

// isCluster reports whether a name at the top of a repository is that of a cluster's folder.
func isCluster(name string) bool { return uuid.Validate(name) == nil }

func (r *Repository) unreachable(err error) error {
	return fmt.Errorf("the repository %s: %w", r.name, withoutPath(err))
}

// IDs returns the ids of all backups, the newest first. It does not read them, so some may be incomplete.
func (r *Repository) IDs(ctx context.Context) (ids []string, err error) {
	places, err := r.places(ctx)
	for _, p := range places {
		ids = append(ids, p.id)
	}
	return ids, err
}

// List describes all backups, the newest first.
func (r *Repository) List(ctx context.Context) ([]Info, error) {
	places, err := r.places(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]Info, len(places))
	err = parallel.Limited(ctx, len(places), atOnce, func(ctx context.Context, i int) (err error) {
		all[i], err = r.describe(ctx, places[i])
		return err
	})
	return slices.DeleteFunc(all, func(i Info) bool { return i.ID == "" }), err
}

// describe reads what a backup has. The result is empty if there is none. A damaged description is no error.
func (r *Repository) describe(ctx context.Context, p place) (Info, error) {
	names, err := r.contents(ctx, p)
	if err != nil || len(names) == 0 {
		return Info{}, err
	}
	i := Info{ID: p.id, Cluster: p.cluster, Time: p.time(), Complete: isComplete(names)}
	var found Info
	if i.Complete {
		var m *manifest
		if m, err = r.manifest(ctx, p); err == nil {
			found = m.info()
		}
	} else if slices.Contains(names, planName) {
		var l *plan
		if l, err = r.plan(ctx, p); err == nil {
			found = l.info()
		}
	} else {
		return i, nil // being deleted, or partly deleted
	}
	if err != nil {
		i.Problem = err
		return i, ctx.Err()
	}
	return found, nil
}

// contents returns the names in the folder of a backup, complete or not; none if there is no backup.
//
// Any file makes a backup: a crash while an incomplete one is deleted leaves files without a plan. But folders alone don't,
// because in a bucket they may stay for a while without files.
func (r *Repository) contents(ctx context.Context, p place) ([]string, error) {
	names, err := r.files.List(ctx, p.folder())
	if err != nil {
		return nil, r.unreachable(err)
	}
	if slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(folders, name) }) {
		return names, nil
	}
	for _, folder := range names {
		inside, err := r.files.List(ctx, p.file(folder))
		if err != nil {
			return nil, r.unreachable(err)
		}
		if len(inside) > 0 {
			return names, nil
		}
	}
	return nil, nil
}

// isComplete says whether a folder with these files is a complete backup.
//
// Rule O4: Only complete backups count.
// A backup is complete if it has both a plan and a manifest. The manifest is written last, the plan is deleted first,
// and backups share no files. So a backup that is partly deleted does not count, and neither does one that was deleted
// while it was made, although its manifest is written afterwards.
//
// --keep (Repository.outdated) counts complete backups of the same cluster and the same selection of keyspaces. It
// deletes incomplete ones only after 48 hours. It never deletes a backup that is newer than the one just made, and
// deletes nothing if that one is gone.
//
// Without it: "create -k orders --keep 1" deletes the last backup of the other keyspaces. Or cleanup deletes a backup
// in progress. Or two backups that finish together delete each other.
//
// Tests: TestKilledAtEachWrite, TestDeletionBeginsWithThePlan, TestDeletedWhileItIsMade, TestKeep,
// TestKeepOfTwoProcesses.
func isComplete(names []string) bool {
	return slices.Contains(names, planName) && slices.Contains(names, manifestName)
}

func (r *Repository) plan(ctx context.Context, p place) (*plan, error) {
	l := new(plan)
	err := r.description(ctx, planFile, p.file(planName), l)
	if err == nil {
		err = r.wrong(p.file(planName), l.check(p.cluster, p.id))
	}
	return l, err
}

func (r *Repository) manifest(ctx context.Context, p place) (*manifest, error) {
	m := new(manifest)
	err := r.description(ctx, manifestFile, p.file(manifestName), m)
	if err == nil {
		err = r.wrong(p.file(manifestName), m.check(p.cluster, p.id))
	}
	return m, err
}

// description reads a file that has JSON.
func (r *Repository) description(ctx context.Context, k kind, name string, to any) error {
	content, err := r.read(ctx, k, name, maxContent)
	if err != nil {
		return err
	}
	return r.wrong(name, parse(content, to))
}

// read returns the content of a file.
func (r *Repository) read(ctx context.Context, k kind, name string, limit int64) ([]byte, error) {
	file, err := r.files.Get(ctx, name, limit)
	if err == nil && int64(len(file)) > limit {
		err = errTooLarge
	}
	if err == nil {
		file, err = r.codec.decode(k, name, file, limit)
	}
	return file, r.wrong(name, err)
}

// write stores a file with JSON.
func (r *Repository) write(ctx context.Context, k kind, name string, content any) error {
	return r.writeBy(ctx, r.files.Put, k, name, content)
}

// writeBy is write with a method of the storage.
func (r *Repository) writeBy(ctx context.Context, put func(context.Context, string, []byte) error, k kind, name string, content any) error {
	text, err := json.Marshal(content)
	if err != nil {
		return err
	}
	if len(text) > maxContent {
		return fmt.Errorf("the cluster has too many ranges and files for one backup: back up its keyspaces one by one")
	}
	format := byte(formatVersion)
	if p, ok := content.(interface{ format() byte }); ok {
		format = p.format()
	}
	return r.wrong(name, put(ctx, name, r.codec.encodePaced(nil, format, k, name, text, nil)))
}

// FileError says which file of a repository can't be read or written, and why.
type FileError struct {
	File  string // with the name of the repository
	Cause error
}

func (e *FileError) Error() string { return e.File + ": " + e.Cause.Error() }
func (e *FileError) Unwrap() error { return e.Cause }

func (r *Repository) wrong(name string, err error) error {
	if err == nil {
		return nil
	}
	return &FileError{File: r.path(name), Cause: withoutPath(err)}
}

// withoutPath removes the path from an error of the operating system. It may be that of a partial file, which users don't
// know.
func withoutPath(err error) error {
	if known := (*os.PathError)(nil); errors.As(err, &known) {
		return known.Err
	}
	if known := (*os.LinkError)(nil); errors.As(err, &known) {
		return known.Err
	}
	return err
}
