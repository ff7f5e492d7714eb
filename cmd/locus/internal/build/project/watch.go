package project

import (
	"context"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/locuskv/locus/internal/base/retry"
)

// scanPause is the time between two scans of a project. Unlike the system's notifications, scans work in the same way for
// all editors and file systems.
const scanPause = 100 * time.Millisecond

var (
	scriptExtensions = strings.Fields(".ts .mts .cts .tsx .js .mjs .cjs .jsx")
	// Other files are not watched, because a project's directory may also hold logs, or the data of a node.
	sourceExtensions   = append(strings.Fields(".go .mod .sum .rs .toml .c .h .sh .json .jsonl .csv"), scriptExtensions...)
	skippedDirectories = strings.Fields("node_modules build dist target coverage locus-data")
)

// Watch calls round at once, and again whenever files have been saved, until ctx ends. A change during a round cancels it.
// Rounds never overlap, and the last one has ended when Watch returns.
func (p *Project) Watch(ctx context.Context, round func(context.Context)) {
	for files := p.scan(nil); ctx.Err() == nil; {
		roundCtx, cancel := context.WithCancel(ctx)
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer cancel()
			round(roundCtx)
		}()
		files = p.awaitSave(ctx, files, func() bool { return roundCtx.Err() != nil })
		cancel()
		<-done
	}
}

// awaitSave returns the files as soon as they differ from those of the round, and two scans agree, so that the editor has
// finished. Until the round has ended only their content counts, because a build may generate the same file each time.
func (p *Project) awaitSave(ctx context.Context, files snapshot, roundEnded func() bool) snapshot {
	same := sameContent
	for last := files; retry.Sleep(ctx, scanPause) == nil; {
		ended, now := roundEnded(), p.scan(last)
		switch {
		case !maps.EqualFunc(files, now, same):
			if maps.EqualFunc(last, now, sameFile) {
				return now
			}
		case ended:
			files, same = now, sameFile
		}
		last = now
	}
	return files
}

// snapshot has the state of the watched files, by their absolute paths.
type snapshot map[string]fileState

type fileState struct {
	info fs.FileInfo
	hash uint64
}

func sameContent(a, b fileState) bool { return a.hash == b.hash }

func sameFile(a, b fileState) bool {
	return os.SameFile(a.info, b.info) && a.info.Size() == b.info.Size() && a.info.ModTime().Equal(b.info.ModTime())
}

// scan returns the state of the watched files, and reads only those that differ from the last scan. A file that can't be
// read counts as missing; the build reports it.
func (p *Project) scan(last snapshot) snapshot {
	now := make(snapshot, len(last))
	for _, path := range p.sources() {
		info, err := os.Stat(path)
		if err != nil || !info.Mode().IsRegular() {
			continue
		}
		if old, ok := last[path]; ok && sameFile(old, fileState{info: info}) {
			now[path] = old
		} else if hash, err := hashFile(path); err == nil {
			now[path] = fileState{info, hash}
		}
	}
	return now
}

// sources lists the source files in the project's directory, and those that a script imports, except installed packages.
func (p *Project) sources() (paths []string) {
	if inputs := p.inputs.Load(); inputs != nil {
		paths = slices.DeleteFunc(slices.Clone(*inputs), func(path string) bool { return strings.Contains(path, "node_modules") })
	}
	root, _ := filepath.Abs(p.Dir)
	root, _ = filepath.EvalSymlinks(root) // if the directory is gone, it has no files
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == root {
			return nil
		}
		hidden := strings.HasPrefix(e.Name(), ".")
		if e.IsDir() && (hidden || slices.Contains(skippedDirectories, e.Name())) {
			return fs.SkipDir
		}
		if !hidden && (e.Name() == TestsFile || slices.Contains(sourceExtensions, filepath.Ext(path))) {
			paths = append(paths, path)
		}
		return nil
	})
	return paths
}

func hashFile(path string) (uint64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	hash := xxhash.New()
	_, err = io.Copy(hash, f)
	return hash.Sum64(), err
}
