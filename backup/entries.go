package backup

import (
	"context"
	"fmt"
	"sync"

	"github.com/locuskv/locus/backup/internal/changelog"
	"github.com/locuskv/locus/internal/base/lists"
)

// fullEntries is the size at which a file of entries ends. It bounds the memory of the process that writes them.
const fullEntries = 8 << 20

// entryFile is a file with a batch of entries (package changelog).
type entryFile struct {
	Name string `json:"name"`
	stored
}

func (f entryFile) invalid() bool { return !fileName.MatchString(f.Name) || !f.valid() }

// entryWriter divides entries into files. It is safe for concurrent use.
type entryWriter struct {
	repo   *Repository
	folder string // that the names of the files are relative to
	prefix string // of their names; nobody else uses it

	mu     sync.Mutex
	batch  []byte // the entries that are in no file yet
	packed []byte
	files  []entryFile
}

func (w *entryWriter) add(ctx context.Context, e changelog.Entry) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.batch = changelog.Append(w.batch, e); len(w.batch) < fullEntries {
		return nil
	}
	return w.flushLocked(ctx)
}

// flush writes the entries that are in no file yet.
func (w *entryWriter) flush(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.flushLocked(ctx)
}

func (w *entryWriter) flushLocked(ctx context.Context) error {
	if len(w.batch) == 0 {
		return nil
	}
	f := entryFile{Name: fmt.Sprintf("%s/%s-%d", dataFolder, w.prefix, len(w.files))}
	name := w.folder + "/" + f.Name
	w.packed = w.repo.codec.encode(w.packed[:0], entriesFile, name, w.batch)
	if err := w.repo.files.Put(ctx, name, w.packed); err != nil {
		return w.repo.wrong(name, err)
	}
	f.stored = describe(w.packed)
	w.files, w.batch = append(w.files, f), w.batch[:0]
	return nil
}

// discard removes the files, if it can. Otherwise they are deleted with their folder.
func (w *entryWriter) discard(ctx context.Context) {
	names := lists.Map(w.files, func(f entryFile) string { return w.folder + "/" + f.Name })
	if len(names) > 0 {
		_ = w.repo.files.Remove(ctx, names)
	}
}

// entries calls add with the entries of some files in a folder.
func (r *Repository) entries(ctx context.Context, folder string, files []entryFile, add func(changelog.Entry) error) error {
	for _, f := range files {
		name := folder + "/" + f.Name
		batch, err := r.stored(ctx, entriesFile, name, f.stored, maxFileData)
		if err == nil {
			err = r.eachEntry(name, batch, add)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachEntry calls add with the entries of a batch, which is from the named file.
func (r *Repository) eachEntry(name string, batch []byte, add func(changelog.Entry) error) error {
	for e, err := range changelog.Read(batch) {
		if err != nil {
			return r.wrong(name, err)
		}
		if err := add(e); err != nil {
			return err
		}
	}
	return nil
}
