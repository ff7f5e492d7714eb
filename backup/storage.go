package backup

import "context"

// storage keeps the files of a repository. Names have parts separated by "/". A name that does not exist is an error that
// satisfies errors.Is with fs.ErrNotExist. All methods may be called by several goroutines.
type storage interface {
	// Put stores a file. It returns when the file is durable. If it fails, the file exists whole or not at all. The
	// caller may reuse data afterwards.
	Put(ctx context.Context, name string, data []byte) error
	// PutNew is Put for a name that several processes may write. If a file has the name, it stays, and the error
	// satisfies errors.Is with fs.ErrExist. That may also be the caller's own file, if an answer was lost and
	// the server keeps no metadata.
	PutNew(ctx context.Context, name string, data []byte) error
	// Get returns a file, or its first limit+1 bytes if it is larger.
	Get(ctx context.Context, name string, limit int64) ([]byte, error)
	// List returns the names of the files and folders in a folder, without the folder's own name. A folder that does not
	// exist is empty, but without the repository itself List fails.
	List(ctx context.Context, folder string) ([]string, error)
	// ListAfter is List, but may leave out the names up to after.
	ListAfter(ctx context.Context, folder, after string) ([]string, error)
	// Remove removes files. It returns when that is durable. Files that do not exist count as removed.
	Remove(ctx context.Context, names []string) error
}
