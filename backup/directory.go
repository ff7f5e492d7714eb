package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"path/filepath"
	"slices"

	"github.com/locuskv/locus/internal/base/vfs"
)

// directory is a storage in a directory of a file system.
type directory struct {
	files vfs.FS
	root  string
}

// Put implements storage.
func (d *directory) Put(ctx context.Context, name string, data []byte) error {
	return d.store(ctx, name, data, d.files.Rename)
}

// PutNew implements storage.
func (d *directory) PutNew(ctx context.Context, name string, data []byte) error {
	return d.store(ctx, name, data, d.link)
}

// link gives a file its name if no other file has it.
//
// NB: not all file systems have links. Without them two processes can both take the name if they do so at the same moment.
func (d *directory) link(partial, path string) error {
	err := d.files.Link(partial, path)
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, fs.ErrPermission) {
		if _, err = d.files.Stat(path); errors.Is(err, fs.ErrNotExist) {
			return d.files.Rename(partial, path)
		}
		return cmp.Or(err, fs.ErrExist)
	}
	if err == nil {
		err = d.files.Remove(partial)
	}
	return err
}

// store writes a file, and calls a function that gives it its name.
//
// Rule O6: Backup files are written atomically.
// In a directory, a file has a temporary name until it is synced, so after a crash a name never stands for a part of a
// file. The temporary name has a random number, because two processes may write the same file. In a bucket, a file is
// uploaded in one request with a checksum (s3.Bucket.Put).
//
// Without it: after a power loss, a manifest refers to truncated or missing files.
//
// Tests: TestFilesSurviveALossOfPower.
func (d *directory) store(ctx context.Context, name string, data []byte, rename func(partial, path string) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	path := d.path(name)
	partial := fmt.Sprintf("%s.partial-%08x", path, rand.Uint32())
	f, err := d.files.Create(partial)
	if errors.Is(err, fs.ErrNotExist) {
		if err = d.makeFolder(name); err == nil {
			f, err = d.files.Create(partial)
		}
	}
	if err != nil {
		return err
	}
	err = writeSynced(f, data)
	if err = cmp.Or(err, f.Close()); err == nil {
		err = rename(partial, path)
	}
	if err != nil {
		_ = d.files.Remove(partial) // err says what went wrong
		return err
	}
	return d.files.SyncDir(filepath.Dir(path))
}

// syncedAtOnce is how much is written between two syncs. Nodes with data on the same disk wait for each sync.
const syncedAtOnce = 512 << 10

func writeSynced(f vfs.File, data []byte) error {
	for at := 0; at == 0 || at < len(data); at += syncedAtOnce {
		if _, err := f.WriteAt(data[at:min(at+syncedAtOnce, len(data))], int64(at)); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// makeFolder makes the folder of a file. That of the marker is the repository itself. It is made if the directory around it
// exists. All other folders are made in a repository that has its marker: otherwise its disk is not mounted any more, and
// the backup would fill the disk below.
func (d *directory) makeFolder(name string) error {
	if name != markerName {
		if err := d.there(); err != nil {
			return err
		}
	} else if around := filepath.Dir(filepath.Clean(d.root)); around != "." {
		if _, err := d.files.Stat(around); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("there is no directory %s: mount its disk, or create it", around)
		}
	}
	return d.files.MkdirAll(filepath.Dir(d.path(name)))
}

// there returns an error if the directory is not a repository.
func (d *directory) there() error {
	_, err := d.files.Stat(d.path(markerName))
	if errors.Is(err, fs.ErrNotExist) {
		return &NoRepositoryError{d.root}
	}
	return err
}

// Get implements storage.
func (d *directory) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	f, err := d.files.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	data := make([]byte, min(size, limit+1))
	if n, err := f.ReadAt(data, 0); n < len(data) {
		return nil, err
	}
	return data, nil
}

// List implements storage. A link to another directory is an error: who deletes what List returns would delete files there.
func (d *directory) List(_ context.Context, folder string) ([]string, error) {
	for at := folder; at != "" && at != "."; at = path.Dir(at) {
		if d.files.IsLink(d.path(at)) {
			return nil, fmt.Errorf("%s is a link, which is not allowed in a backup: remove it", d.path(at))
		}
	}
	names, err := d.files.List(d.path(folder))
	if errors.Is(err, fs.ErrNotExist) && folder != "" {
		if top, _ := d.files.List(d.root); slices.ContainsFunc(top, isCluster) { // the disk is mounted
			return nil, nil
		}
		return nil, d.there()
	}
	return names, err
}

// ListAfter implements storage.
func (d *directory) ListAfter(ctx context.Context, folder, _ string) ([]string, error) {
	return d.List(ctx, folder)
}

// Remove implements storage. It also removes folders that it leaves empty.
func (d *directory) Remove(ctx context.Context, names []string) error {
	var folders []string
	for _, name := range names {
		if err := ctx.Err(); err != nil {
			return err
		}
		path := d.path(name)
		if err := d.files.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if folder := filepath.Dir(path); !slices.Contains(folders, folder) {
			folders = append(folders, folder)
		}
	}
	for _, folder := range folders {
		if err := d.files.SyncDir(folder); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for folder != filepath.Clean(d.root) && d.files.Remove(folder) == nil { // fails for a folder that is not empty
			folder = filepath.Dir(folder)
		}
	}
	return nil
}

func (d *directory) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }
