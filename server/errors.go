package server

import (
	"errors"
	"fmt"
	"io/fs"
)

// DirectoryError says that the data directory can't be used: it is not a directory, it can't be written, or it holds
// something that is not Locus's. Nothing in it was changed.
type DirectoryError struct {
	Path  string
	Cause error
}

func (e *DirectoryError) Error() string {
	return fmt.Sprintf("server: data directory %s can't be used: %v", e.Path, e.Cause)
}
func (e *DirectoryError) Unwrap() error { return e.Cause }

// DirectoryInUseError says that another process has the data directory open.
type DirectoryInUseError struct{ Path string }

func (e *DirectoryInUseError) Error() string {
	return fmt.Sprintf("server: data directory %s is in use by another process", e.Path)
}

// FormatError says that a newer release wrote the data directory.
type FormatError struct {
	Path      string
	Have      int // what the directory has
	Supported int // the newest that this release reads
}

func (e *FormatError) Error() string {
	return fmt.Sprintf("server: data directory %s has data format %d, and this release reads formats up to %d; use a newer release",
		e.Path, e.Have, e.Supported)
}

// OtherClusterError says that the data directory belongs to another cluster than the nodes given to join.
type OtherClusterError struct {
	Path           string
	Have, Contacts string // ids of the directory's cluster, and of the other one
	Address        string // of the node of the other cluster; may be empty
}

func (e *OtherClusterError) Error() string {
	at := ""
	if e.Address != "" {
		at = " at " + e.Address
	}
	return fmt.Sprintf("server: data directory %s belongs to cluster %s, but the nodes to join%s belong to cluster %s. If that cluster was created by "+
		"mistake, because a node had lost its data: %s", e.Path, e.Have, at, e.Contacts, lostDataAdvice)
}

// lostDataAdvice tells an operator what to do about a node that lost its data and began a cluster of its own.
const lostDataAdvice = "export what was written there, stop it, start the nodes of the old cluster, then start it with --join and an empty directory"

// OldClusterError says that the node begins no new cluster at its address, because a node of an existing cluster
// still looks for a member there.
type OldClusterError struct {
	Address string // of this node
	Caller  string // host of the node that called
	Cluster string // its cluster
}

func (e *OldClusterError) Error() string {
	return fmt.Sprintf("server: refusing to create a new cluster at %s: a node at %s of cluster %s still looks for a member here, and the data directory is "+
		"empty. If that member lost its data, start it with --join and the address of one of that cluster's nodes, and the cluster copies it back. "+
		"If this is to be another cluster, start it once with --new-cluster", e.Address, e.Caller, e.Cluster)
}

// CopyError says that the data directory is a copy of one that a running node uses.
type CopyError struct {
	Path    string
	Node    string // the node's UUID
	Address string // where it runs
}

func (e *CopyError) Error() string {
	return fmt.Sprintf("server: data directory %s is a copy: its node %s runs at %s. A node can't be copied; to add one, start it with --join %s "+
		"and an empty directory", e.Path, e.Node, e.Address, e.Address)
}

// ListenError says that an address can't be listened on, for example because it is in use.
type ListenError struct {
	Address, Use string
	Cause        error
}

func (e *ListenError) Error() string {
	return fmt.Sprintf("server: can't listen on %s for %s: %v", e.Address, e.Use, e.Cause)
}
func (e *ListenError) Unwrap() error { return e.Cause }

// plain removes the path from an error of the file system, because the error that wraps it names the path.
func plain(err error) error {
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("%s: %w", p.Op, p.Err)
	}
	return err
}
