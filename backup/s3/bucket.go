// Package s3 stores the files of backups in a bucket of Amazon S3, or of another server that speaks its protocol.
//
// It takes the server, the region, the CAs and the credentials from the AWS_ variables and the profiles of the AWS CLI, as far
// as docs/operations/backup.md lists them. Operations are retried for five minutes.
//
// Guarantees: a file is stored whole or not at all, with a checksum that the server compares. Credentials are in no error,
// and secret keys are sent only as signatures. It never asks the metadata service of a cloud for credentials.
//
// It is the only package that knows minio-go. Start reading at Open.
package s3

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"

	"github.com/locuskv/locus/internal/base/parallel"
)

// Bucket is a folder of a bucket. It is safe for concurrent use.
type Bucket struct {
	client    atomic.Pointer[regionalClient]
	options   *minio.Options // of each client, except for the region
	dualStack bool
	transport *transport
	at        string // the server, for errors
	name      string
	prefix    string // of all names: empty, or ending in "/"
}

// Put stores a file.
func (b *Bucket) Put(ctx context.Context, name string, data []byte) error {
	return b.retry(ctx, func(c *minio.Client) error { return b.put(ctx, c, name, data, minio.PutObjectOptions{}) })
}

// writerHeader has a random name of the call of PutNew that stored a file. By it the call recognizes its own file after an
// answer was lost.
const writerHeader = "X-Amz-Meta-Locus-Writer"

// PutNew stores a file if none has the name. Otherwise the error is fs.ErrExist.
//
// NB: servers that don't know conditional requests replace a file that another process stores at the same moment.
func (b *Bucket) PutNew(ctx context.Context, name string, data []byte) error {
	writer := rand.Text()
	plain := minio.PutObjectOptions{UserMetadata: map[string]string{writerHeader: writer}}
	ifNew := plain
	ifNew.SetMatchETagExcept("*")
	return b.retry(ctx, func(c *minio.Client) error {
		found, err := c.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
		if err == nil && found.Metadata.Get(writerHeader) != writer {
			return errTaken
		}
		if minio.ToErrorResponse(err).Code != minio.NoSuchKey {
			return err
		}
		err = b.put(ctx, c, name, data, ifNew)
		switch answer := minio.ToErrorResponse(err); {
		case answer.Code == minio.NotImplemented:
			return b.put(ctx, c, name, data, plain)
		case answer.Code == minio.PreconditionFailed, answer.StatusCode == http.StatusConflict:
			return transientError{err} // the next attempt sees whose file is there
		}
		return err
	})
}

func (b *Bucket) put(ctx context.Context, c *minio.Client, name string, data []byte, o minio.PutObjectOptions) error {
	o.ContentType = "application/octet-stream"
	o.SendContentMd5 = true   // the server refuses a file that has changed on its way
	o.DisableMultipart = true // one request is atomic, and takes no further memory
	_, err := c.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(data), int64(len(data)), o)
	return err
}

// Get returns a file, or its first limit+1 bytes if it is larger.
func (b *Bucket) Get(ctx context.Context, name string, limit int64) (file []byte, err error) {
	err = b.retry(ctx, func(c *minio.Client) (err error) {
		file, err = b.read(ctx, c, name, limit)
		return err
	})
	return file, err
}

// read requests a file once.
func (b *Bucket) read(ctx context.Context, c *minio.Client, name string, limit int64) ([]byte, error) {
	body, info, _, err := minio.Core{Client: c}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer body.Close()
	var content bytes.Buffer
	size := max(min(info.Size, limit+1), 0)
	if size <= knownSize {
		content.Grow(int(size) + bytes.MinRead)
	}
	if _, err = content.ReadFrom(io.LimitReader(body, limit+1)); err == nil && int64(content.Len()) < size {
		err = transientError{io.ErrUnexpectedEOF}
	}
	return content.Bytes(), err
}

// knownSize is the size up to which a file gets its memory at once. The size is what the server says.
const knownSize = 64 << 20

// List returns the names of the files and folders in a folder.
func (b *Bucket) List(ctx context.Context, folder string) (names []string, err error) {
	return b.ListAfter(ctx, folder, "")
}

// ListAfter is List, but asks the server only for the names that sort after a string.
func (b *Bucket) ListAfter(ctx context.Context, folder, after string) (names []string, err error) {
	err = b.retry(ctx, func(c *minio.Client) (err error) {
		names, err = b.list(ctx, c, folder, after)
		return err
	})
	return names, err
}

func (b *Bucket) list(ctx context.Context, c *minio.Client, folder, after string) (names []string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	prefix := b.prefix
	if folder != "" {
		prefix += folder + "/"
	}
	if after != "" {
		after = prefix + after
	}
	for object := range c.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix, StartAfter: after}) {
		if object.Err != nil {
			return nil, object.Err
		}
		if name := strings.TrimSuffix(strings.TrimPrefix(object.Key, prefix), "/"); name != "" {
			names = append(names, name)
		}
	}
	return names, ctx.Err()
}

// removedAtOnce is how many files are removed at a time. Not all servers take a list of files in one request.
const removedAtOnce = 16

// Remove removes files. Those that do not exist count as removed.
func (b *Bucket) Remove(ctx context.Context, names []string) error {
	return parallel.Limited(ctx, len(names), removedAtOnce, func(ctx context.Context, i int) error {
		err := b.retry(ctx, func(c *minio.Client) error {
			return c.RemoveObject(ctx, b.name, b.prefix+names[i], minio.RemoveObjectOptions{})
		})
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}
