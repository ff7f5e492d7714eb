package datadir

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
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/protocol/version"
)

// Names in a data directory.
const (
	FormatFile   = "LOCUS"         // "locus data format N": marks a directory as Locus's, for programs that support version N
	AuthFile     = "AUTH"          // the node's copy of the users, grants and token hashes
	lockName     = "LOCK"          // held while a process has the directory open
	beginsFile   = "INITIALIZING"  // exists until a new directory is complete
	peersFile    = "peers.json"    // addresses of the cluster's nodes, for the next start
	PreparedFile = "prepared.json" // functions that were compiled
	reserveFile  = "RESERVE"       // space for when the disk is full; can be deleted
	ProbeFile    = "raft/PROBE"    // written to measure the disk of the Raft log; can be deleted
	EngineDir    = "engine"
	LogDir       = "raft"
	SnapshotDir  = "snapshots"
	ModuleDir    = "modules"  // modules by hash, fetched from the cluster
	CompiledDir  = "compiled" // their machine code; can be deleted
	ShuffleDir   = "shuffle"  // outputs of pipelines; deleted at each start
	DamageDir    = "damage"   // reports of records in which replicas have differed; can be deleted
	FormatPrefix = "locus data format "
)

// volumeNames are entries that file systems, file servers and macOS create in an otherwise empty volume.
var volumeNames = []string{
	"lost+found", ".snapshot", ".snapshots", ".zfs", ".DS_Store", ".fseventsd", ".Spotlight-V100", ".TemporaryItems", ".Trashes",
}

// Dir is a node's data directory, locked against other processes.
//
// Invariant: the format in memory is never higher than the one that is durable on disk. The node reports it to the
// placement driver, which relies on older releases refusing the directory from then on.
type Dir struct {
	Path string
	FS   vfs.FS
	lock io.Closer
	// Fresh says that the directory holds no complete store yet.
	Fresh bool
	// supports is the highest format that this program reads. A format is the version of a cluster.
	supports version.Number
	format   struct {
		sync.Mutex
		version.Number // in FormatFile, durably
	}
	// peers is the text that was last written to peers.json.
	peers []byte
}

// NewerFormatError reports that a newer release wrote the directory.
type NewerFormatError struct{ Have int }

func (e *NewerFormatError) Error() string { return fmt.Sprintf("unsupported data format %d", e.Have) }

// Open locks a data directory, and creates it if it does not exist. A directory that is not Locus's, that a
// newer release has written, or that is in use (vfs.ErrLocked) is refused before anything in it is changed.
func Open(path string, supports version.Number) (*Dir, error) {
	d := &Dir{Path: path, FS: vfs.OS(), supports: supports}
	format, err := d.inspect()
	if err != nil {
		return nil, err
	}
	if err := d.FS.MkdirAll(path); err != nil {
		return nil, err
	}
	if d.lock, err = d.FS.Lock(d.File(lockName)); err != nil {
		return nil, err
	}
	if err := d.begin(format); err != nil {
		_ = d.Close()
		return nil, err
	}
	return d, nil
}

// inspect reads the format without changing anything; 0 if the directory is empty or missing.
func (d *Dir) inspect() (version.Number, error) {
	names, err := d.FS.List(d.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return 0, nil
	case err != nil:
		return 0, err
	}
	if !slices.Contains(names, FormatFile) {
		for _, n := range names {
			if !slices.Contains([]string{lockName, beginsFile, beginsFile + ".tmp", FormatFile + ".tmp"}, n) && !slices.Contains(volumeNames, n) {
				return 0, fmt.Errorf("it is not empty and not a Locus data directory (it holds %q)", n)
			}
		}
		return 0, nil
	}
	text, err := vfs.ReadFile(d.FS, d.File(FormatFile))
	if err != nil {
		return 0, err
	}
	number, ok := strings.CutPrefix(strings.TrimSpace(string(text)), FormatPrefix)
	format, err := strconv.ParseUint(number, 10, 32)
	if !ok || err != nil || format < 1 {
		return 0, fmt.Errorf("its file %s was not written by Locus", FormatFile)
	}
	if format > uint64(d.supports) {
		return 0, &NewerFormatError{Have: int(format)}
	}
	return version.Number(format), nil
}

// Format returns the format of the directory: the highest cluster version that may be in use here.
func (d *Dir) Format() version.Number {
	d.format.Lock()
	defer d.format.Unlock()
	return d.format.Number
}

// RaiseFormat makes programs that do not support a version refuse the directory from now on. It returns when that is durable,
// and only then does Format return the version.
func (d *Dir) RaiseFormat(to version.Number) error {
	d.format.Lock()
	defer d.format.Unlock()
	if d.format.Number >= to {
		return nil
	}
	return d.writeFormatLocked(to)
}

func (d *Dir) writeFormatLocked(n version.Number) error {
	if err := vfs.WriteFile(d.FS, d.File(FormatFile), fmt.Appendf(nil, "%s%d\n", FormatPrefix, n)); err != nil {
		return err
	}
	d.format.Number = n
	return nil
}

// begin creates what is missing in the directory, and deletes a store that was never completed.
//
// Crash: no other node knows of a store that is not complete, so the next start deletes what is there and creates it
// again.
func (d *Dir) begin(format version.Number) error {
	d.format.Lock()
	defer d.format.Unlock()
	d.format.Number = format
	if format == 0 {
		// beginsFile is written first: a directory with a format and without beginsFile would count as complete.
		if err := vfs.WriteFile(d.FS, d.File(beginsFile), nil); err != nil {
			return err
		}
		if err := d.writeFormatLocked(version.First); err != nil {
			return err
		}
	}
	begun, err := vfs.Exists(d.FS, d.File(beginsFile))
	if err != nil {
		return err
	}
	d.Fresh = begun
	if begun {
		if format > version.First { // the cluster that it is about to begin or join may be at an older version
			if err := d.writeFormatLocked(version.First); err != nil {
				return err
			}
		}
		for _, sub := range []string{EngineDir, LogDir, SnapshotDir} {
			if err := os.RemoveAll(d.File(sub)); err != nil {
				return err
			}
		}
	}
	for _, sub := range []string{EngineDir, LogDir, SnapshotDir, ModuleDir, CompiledDir} {
		if err := d.FS.MkdirAll(d.File(sub)); err != nil {
			return err
		}
	}
	return nil
}

// Complete removes beginsFile: from here on the directory holds a store.
func (d *Dir) Complete() error {
	if !d.Fresh {
		return nil
	}
	if err := d.FS.Remove(d.File(beginsFile)); err != nil {
		return err
	}
	d.Fresh = false
	return d.FS.SyncDir(d.Path)
}

func (d *Dir) File(name string) string { return filepath.Join(d.Path, name) }

func (d *Dir) Close() error { return d.lock.Close() }

// peerRecord is one line of peers.json.
type peerRecord struct {
	Store         uint64 `json:"store"`
	Node          string `json:"node"`
	Address       string `json:"address"`
	GossipAddress string `json:"gossip,omitempty"`
	HTTPAddress   string `json:"http,omitempty"`
	Self          bool   `json:"self,omitempty"` // this node, as it was reached when the file was written
}

// WritePeers saves the addresses of all nodes; self is this node's store. They are hints: a lost or outdated file
// only costs time. Called by one goroutine at a time.
func (d *Dir) WritePeers(nodes []*locuspb.NodeInfo, self uint64) error {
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
	if err := vfs.WriteFile(d.FS, d.File(peersFile), append(text, '\n')); err != nil {
		return err
	}
	d.peers = text
	return nil
}

// ReadPeers returns what WritePeers saved: the other nodes, and the former address of this one, if it is known. A
// missing or damaged file counts as an empty one.
func (d *Dir) ReadPeers() (nodes []*locuspb.NodeInfo, formerAddress string) {
	text, err := vfs.ReadFile(d.FS, d.File(peersFile))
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
