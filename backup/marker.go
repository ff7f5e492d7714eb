package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

// markerName is the name of the file by which a repository is known. Without it a directory may be the mount point of a disk
// that is not mounted, and the name of a bucket's folder may be wrong.
const markerName = "locus-backups"

const markerText = "This folder has backups of Locus clusters. It takes new ones as long as this file exists.\n"

// sealedText begins the second line of the marker of an encrypted repository. A check value of the key file follows, so
// that a forgotten key file is noticed, and does not make a backup that anybody can read.
const sealedText = "Its backups are encrypted. Check value of the key file: "

// maxMarker is the greatest size of a marker, in bytes.
const maxMarker = 4096

// init makes the repository.
func (r *Repository) init(ctx context.Context) error {
	text := markerText
	if r.codec.secret != nil {
		salt := make([]byte, saltLen)
		_, _ = rand.Read(salt) // never fails
		text += sealedText + hex.EncodeToString(r.codec.check(salt)) + "\n"
	}
	err := r.files.PutNew(ctx, markerName, []byte(text))
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("the repository %s exists already: leave out --init (CreateOptions.Init)", r.name)
	}
	if err != nil {
		return r.unreachable(err)
	}
	return nil
}

// Reasons why a repository takes no backup.
var (
	errNeedsKey = errors.New("its backups are encrypted: name the key file with --key-file (Options.KeyFile)")
	errWrongKey = errors.New("its backups are encrypted with another key file")
)

// checkWritable returns an error unless the repository exists, and takes files with its key.
func (r *Repository) checkWritable(ctx context.Context) error {
	if names, err := r.root(ctx); err != nil {
		return err
	} else if !slices.Contains(names, markerName) {
		return lostMarkerError{&NoRepositoryError{r.name}}
	}
	return r.checkKey(ctx)
}

// checkKey returns an error unless new backups are sealed with the key file that the repository was made with. One that was
// made without a key file takes any.
func (r *Repository) checkKey(ctx context.Context) error {
	text, err := r.files.Get(ctx, markerName, maxMarker)
	if err != nil {
		return r.wrong(markerName, err)
	}
	_, rest, sealed := strings.Cut(string(text), sealedText)
	if !sealed {
		return nil
	}
	if r.codec.secret == nil {
		return r.unreachable(errNeedsKey)
	}
	want, err := hex.DecodeString(strings.TrimSpace(rest))
	if err != nil || len(want) < saltLen {
		return r.wrong(markerName, errDamagedMarker)
	}
	if !bytes.Equal(want, r.codec.check(want[:saltLen])) {
		return r.unreachable(errWrongKey)
	}
	return nil
}

var errDamagedMarker = errors.New("its check value of the key file is damaged")

// root returns the names of the files and folders in the repository. Reading needs no marker, which is the oldest file, and
// so the first that a bucket's expiry rule removes.
func (r *Repository) root(ctx context.Context) ([]string, error) {
	names, err := r.files.List(ctx, "")
	if errors.Is(err, fs.ErrNotExist) || err == nil && !slices.Contains(names, markerName) && !slices.ContainsFunc(names, isCluster) {
		return nil, &NoRepositoryError{r.name}
	}
	if err != nil {
		return nil, r.unreachable(err)
	}
	return names, nil
}

// NoRepositoryError says that a directory or a folder of a bucket is not a repository, perhaps because its disk is not
// mounted. CreateOptions.Init makes a new one.
type NoRepositoryError struct{ Name string }

func (e *NoRepositoryError) Error() string {
	return fmt.Sprintf("there is no repository in %s: mount its disk or, for the first backup, use --init (CreateOptions.Init)", e.Name)
}

// lostMarkerError refuses a new backup, because only the marker says whether that must be encrypted.
type lostMarkerError struct{ *NoRepositoryError }

func (e lostMarkerError) Unwrap() error { return e.NoRepositoryError }

func (e lostMarkerError) Error() string {
	return fmt.Sprintf("the repository %s has lost its file %s: remove any expiry rule of the bucket, run locus backup verify, "+
		"and use --init (CreateOptions.Init) once more, with the key file if there is one", e.Name, markerName)
}
