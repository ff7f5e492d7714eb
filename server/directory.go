package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/version"
	"github.com/locuskv/locus/internal/vfs"
)

// Names in a data directory.
const (
	formatFile   = "LOCUS"         // "locus data format N": marks a directory as Locus's, for programs that support version N
	lockName     = "LOCK"          // held while a process has the directory open
	beginsFile   = "INITIALIZING"  // exists until a new directory is complete
	peersFile    = "peers.json"    // addresses of the cluster's nodes, for the next start
	preparedFile = "prepared.json" // functions that were compiled (preparer.go)
	reserveFile  = "RESERVE"       // space for when the disk is full; can be deleted
	engineDir    = "engine"
	logDir       = "raft"
	snapshotDir  = "snapshots"
	moduleDir    = "modules"  // modules by hash, fetched from the cluster
	compiledDir  = "compiled" // their machine code; can be deleted
	shuffleDir   = "shuffle"  // outputs of pipelines; deleted at each start
	damageDir    = "damage"   // reports of records in which replicas have differed; can be deleted
	formatPrefix = "locus data format "
)

// directory is a node's data directory, locked.
type directory struct {
	path string
	fs   vfs.FS
	lock io.Closer
	// fresh says that the directory holds no complete store yet.
	fresh bool
	// supports is the highest format that this program reads. A format is the version of a cluster.
	supports version.Number
	format   struct {
		sync.Mutex
		version.Number // in formatFile, durably
	}
	// peers is the text that was last written to peers.json.
	peers []byte
}

// openDirectory locks a data directory, and creates it if it does not exist. A directory that is not Locus's, that a
// newer release has written, or that is in use is refused before anything in it is changed.
func openDirectory(path string, supports version.Number) (*directory, error) {
	d := &directory{path: path, fs: vfs.OS(), supports: supports}
	format, err := d.inspect()
	if err != nil {
		return nil, err
	}
	if err := d.fs.MkdirAll(path); err != nil {
		return nil, &DirectoryError{Path: path, Cause: plain(err)}
	}
	if d.lock, err = d.fs.Lock(d.file(lockName)); err != nil {
		if errors.Is(err, vfs.ErrLocked) {
			return nil, &DirectoryInUseError{Path: path}
		}
		return nil, &DirectoryError{Path: path, Cause: plain(err)}
	}
	if err := d.begin(format); err != nil {
		_ = d.close()
		return nil, &DirectoryError{Path: path, Cause: plain(err)}
	}
	return d, nil
}

// inspect reads the format without changing anything; 0 if the directory is empty or missing.
func (d *directory) inspect() (version.Number, error) {
	names, err := d.fs.List(d.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return 0, nil
	case err != nil:
		return 0, &DirectoryError{Path: d.path, Cause: plain(err)}
	}
	if !slices.Contains(names, formatFile) {
		for _, n := range names {
			if !slices.Contains([]string{lockName, beginsFile, beginsFile + ".tmp", formatFile + ".tmp"}, n) {
				return 0, &DirectoryError{Path: d.path, Cause: fmt.Errorf("it is not empty and not Locus's (it holds %q)", n)}
			}
		}
		return 0, nil
	}
	text, err := vfs.ReadFile(d.fs, d.file(formatFile))
	if err != nil {
		return 0, &DirectoryError{Path: d.path, Cause: plain(err)}
	}
	number, ok := strings.CutPrefix(strings.TrimSpace(string(text)), formatPrefix)
	format, err := strconv.ParseUint(number, 10, 32)
	if !ok || err != nil || format < 1 {
		return 0, &DirectoryError{Path: d.path, Cause: fmt.Errorf("its file %s is not Locus's", formatFile)}
	}
	if format > uint64(d.supports) {
		return 0, &FormatError{Path: d.path, Have: int(format), Supported: int(d.supports)}
	}
	return version.Number(format), nil
}

// ready returns the format of the directory: the highest cluster version that may be in use here.
func (d *directory) ready() version.Number {
	d.format.Lock()
	defer d.format.Unlock()
	return d.format.Number
}

// raise makes programs that do not support a version refuse the directory from now on. It returns when that is durable,
// and only then does ready return the version.
func (d *directory) raise(to version.Number) error {
	d.format.Lock()
	defer d.format.Unlock()
	if d.format.Number >= to {
		return nil
	}
	return d.writeFormatLocked(to)
}

func (d *directory) writeFormatLocked(n version.Number) error {
	if err := vfs.WriteFile(d.fs, d.file(formatFile), fmt.Appendf(nil, "%s%d\n", formatPrefix, n)); err != nil {
		return err
	}
	d.format.Number = n
	return nil
}

// begin creates what is missing in the directory, and deletes a store that was never completed.
//
// Crash: no other node knows of a store that is not complete, so the next start deletes what is there and creates it
// again.
func (d *directory) begin(format version.Number) error {
	d.format.Lock()
	defer d.format.Unlock()
	d.format.Number = format
	if format == 0 {
		// beginsFile is written first: a directory with a format and without beginsFile would count as complete.
		if err := vfs.WriteFile(d.fs, d.file(beginsFile), nil); err != nil {
			return err
		}
		if err := d.writeFormatLocked(version.First); err != nil {
			return err
		}
	}
	begun, err := vfs.Exists(d.fs, d.file(beginsFile))
	if err != nil {
		return err
	}
	d.fresh = begun
	if begun {
		if format > version.First { // the cluster that it is about to begin or join may be at an older version
			if err := d.writeFormatLocked(version.First); err != nil {
				return err
			}
		}
		for _, sub := range []string{engineDir, logDir, snapshotDir} {
			if err := os.RemoveAll(d.file(sub)); err != nil {
				return err
			}
		}
	}
	for _, sub := range []string{engineDir, logDir, snapshotDir, moduleDir, compiledDir} {
		if err := d.fs.MkdirAll(d.file(sub)); err != nil {
			return err
		}
	}
	return nil
}

// complete removes beginsFile: from here on the directory holds a store.
func (d *directory) complete() error {
	if !d.fresh {
		return nil
	}
	if err := d.fs.Remove(d.file(beginsFile)); err != nil {
		return err
	}
	d.fresh = false
	return d.fs.SyncDir(d.path)
}

func (d *directory) file(name string) string { return filepath.Join(d.path, name) }

func (d *directory) close() error { return d.lock.Close() }

// peerRecord is one line of peers.json.
type peerRecord struct {
	Store         uint64 `json:"store"`
	Node          string `json:"node"`
	Address       string `json:"address"`
	GossipAddress string `json:"gossip,omitempty"`
	HTTPAddress   string `json:"http,omitempty"`
	Self          bool   `json:"self,omitempty"` // this node, as it was reached when the file was written
}

// writePeers saves the addresses of all nodes; self is this node's store. They are hints: a lost or outdated file
// only costs time. Called by one goroutine at a time.
func (d *directory) writePeers(nodes []*locuspb.NodeInfo, self uint64) error {
	records := []peerRecord{}
	for _, n := range nodes {
		records = append(records, peerRecord{
			Store: n.StoreId, Node: n.NodeId, Address: n.Address,
			GossipAddress: n.GossipAddress, HTTPAddress: n.HttpAddress, Self: n.StoreId == self,
		})
	}
	text, err := json.MarshalIndent(records, "", "  ")
	if err != nil {
		return err
	}
	if bytes.Equal(text, d.peers) {
		return nil // the map changes far more often than addresses do
	}
	if err := vfs.WriteFile(d.fs, d.file(peersFile), append(text, '\n')); err != nil {
		return err
	}
	d.peers = text
	return nil
}

// readPeers returns what writePeers saved: the other nodes, and the former address of this one, if it is known. A
// missing or damaged file counts as an empty one.
func (d *directory) readPeers() (nodes []*locuspb.NodeInfo, formerAddress string) {
	text, err := vfs.ReadFile(d.fs, d.file(peersFile))
	if err != nil {
		return nil, ""
	}
	var records []peerRecord
	if json.Unmarshal(text, &records) != nil {
		return nil, ""
	}
	for _, r := range records {
		if r.Self {
			formerAddress = r.Address
			continue
		}
		nodes = append(nodes, &locuspb.NodeInfo{
			StoreId: r.Store, NodeId: r.Node, Address: r.Address,
			GossipAddress: r.GossipAddress, HttpAddress: r.HTTPAddress,
		})
	}
	return nodes, formerAddress
}

// plain removes the path from an error of the file system, because the error that wraps it names the path.
func plain(err error) error {
	var p *fs.PathError
	if errors.As(err, &p) {
		return fmt.Errorf("%s: %w", p.Op, p.Err)
	}
	return err
}
