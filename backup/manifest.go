package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// Names of a backup's files, below the folder of the backup. The folders have names that are never used twice: each
// contains a random number of the process that wrote it.
const (
	planName       = "plan"
	manifestName   = "manifest"
	partFolder     = "parts"
	dataFolder     = "data"
	functionFolder = "functions"
)

var folders = []string{partFolder, functionFolder, dataFolder}

// plan says what a backup is going to have. It is written first, and a backup exists only as long as it does.
type plan struct {
	Backup    string `json:"backup"`
	Cluster   string `json:"cluster"`
	Timestamp uint64 `json:"timestamp,string"`
	selection
	Keyspaces []keyspace `json:"keyspaces"`
	// Unfinished are the ids of the keyspaces that restores were filling at the timestamp. They are not in the backup.
	Unfinished []uint32 `json:"unfinished,omitempty"`
	// UnfinishedNames has their names, if the backup is of all keyspaces.
	UnfinishedNames []string `json:"unfinished_names,omitempty"`
	// FullEvery is set if Follow has begun the backup. A log then continues it, and another follower may resume it.
	FullEvery time.Duration `json:"full_every_ns,omitempty"`
	// Hold is the id of the hold on the timestamp. A process that resumes the backup takes one of its own, and releases this.
	Hold []byte `json:"hold,omitempty"`
	// Parts are the spans of the keyspaces that are read by themselves. Those of a keyspace follow each other in the
	// order of its keys, and each ends where the next begins.
	Parts []part `json:"parts"`

	byID map[uint32]keyspace // see index
}

// manifest says what a backup has. It is written last, and a backup is complete only if it exists.
type manifest struct {
	plan                 // its parts have their files
	Functions []function `json:"functions,omitempty"`
	Dropped   []string   `json:"dropped,omitempty"` // keyspaces that were dropped while the backup was made
	Jobs      *savedJobs `json:"jobs,omitempty"`    // nil: the backup did not look at jobs
	access
	// Pending has the work that was waiting at the timestamp; nil: the backup did not save it.
	Pending *pendingWork `json:"pending,omitempty"`
	// Omitted is what the user who made the backup was not allowed to see.
	Omitted []Omission `json:"omitted,omitempty"`
}

// keyspace has the options of a keyspace.
type keyspace struct {
	Name      string `json:"name"`
	ID        uint32 `json:"id"`
	Hashed    bool   `json:"hashed,omitempty"`
	Delimiter byte   `json:"group_delimiter,omitempty"`
	Depth     int    `json:"group_depth,omitempty"`
	Length    int    `json:"group_length,omitempty"`
	Elements  int    `json:"group_elements,omitempty"`
	Replicas  int    `json:"replicas"`
	Merge     uint32 `json:"merge,omitempty"` // a client.MergePolicy; 0: the default
	Quota     uint64 `json:"quota,omitempty,string"`
	Protected bool   `json:"protected,omitempty"`
	Audited   bool   `json:"audited,omitempty"`
	Rules     rules  `json:"rules,omitzero"`

	Former rawclient.FormerIDs `json:"former_ids,omitzero"`
}

// part is a part of a keyspace: what was one range when the backup began.
type part struct {
	Keyspace uint32 `json:"keyspace"`        // its id
	Start    []byte `json:"start,omitempty"` // a position, see keyspace.position; empty: the start of the keyspace
	Bytes    uint64 `json:"bytes,omitempty"` // approximate size of keys and values, for the progress
	Files    []file `json:"files,omitempty"` // in the order of their records; only in manifests and records of parts
}

// partRecord is the content of a file in partFolder: a part that is complete, or else the pending work.
type partRecord struct {
	Part    int          `json:"part"` // its index in the plan
	Files   []file       `json:"files"`
	Pending *pendingWork `json:"pending,omitempty"`
}

// file is a file of records: a packed batch (package packed) with whole user keys, in the order of the keyspace.
type file struct {
	Name string `json:"name"`
	stored
	First   []byte `json:"first"` // the position of its first record
	Records int64  `json:"records"`
	Bytes   int64  `json:"bytes"` // of keys and values
}

// sizeOfFiles returns the size of the keys and values in files.
func sizeOfFiles(files []file) int64 {
	return lists.Sum(files, func(f file) int64 { return f.Bytes })
}

// stored says which content a file has.
type stored struct {
	Sum    []byte `json:"sha256"` // the checksum in its header
	Stored int64  `json:"stored"` // its size in bytes
}

// maxStored is the greatest size of a file that a manifest describes. Content that can't be compressed grows a little.
const maxStored = max(maxFileData, maxModule) + 1<<20

func (s stored) valid() bool {
	return len(s.Sum) == sha256.Size && s.Stored >= headerLen && s.Stored <= maxStored
}

// function is the active version of a function.
type function struct {
	Name string `json:"name"`
	File string `json:"file"`
	stored
	Hash       string           `json:"module,omitempty"`
	Registered client.Timestamp `json:"registered,omitempty,string"`

	folder string // that File is relative to; empty: that of the backup
}

func newKeyspace(db *client.DB, k client.KeyspaceInfo) keyspace {
	return keyspace{
		Name: k.Name, ID: k.ID, Hashed: k.Partition == client.PartitionHash, Replicas: k.Replicas, Merge: uint32(k.Merge),
		Delimiter: k.Group.Delimiter, Depth: k.Group.Depth, Length: k.Group.Length, Elements: k.Group.Elements, Quota: k.Quota, Protected: k.Protected,
		Former: rawclient.Of(db).FormerIDs(k), Rules: rulesOf(k), Audited: k.Audited,
	}
}

func (k keyspace) layout() keys.Layout {
	l := keys.Layout{ID: ids.KeyspaceID(k.ID), Group: keys.GroupRule{Delimiter: k.Delimiter, Depth: k.Depth, Length: k.Length, Elements: k.Elements}}
	if k.Hashed {
		l.Partition = keys.PartitionHash
	}
	return l
}

// position returns the place of a key in the order of a keyspace, in the form of client.RangeInfo.Start: the key or, in
// a hash-partitioned keyspace, its bucket and the key.
func position(l keys.Layout, key []byte) []byte {
	return l.Encode(key)[len(keys.KeyspacePrefix(l.ID)):]
}

var fileName = regexp.MustCompile(`^(` + dataFolder + `|` + functionFolder + `)/[0-9a-z-]+$`)

// check refuses a plan that this package does not write. The content of a repository may come from anywhere.
func (p *plan) check(cluster, id string) error {
	if p.Backup != id || p.Cluster != cluster {
		return fmt.Errorf("it belongs to backup %q of cluster %q", p.Backup, p.Cluster)
	}
	for _, name := range slices.Concat(p.Selected, p.Excluded) {
		if err := keys.CheckName(name); err != nil {
			return err
		}
	}
	p.index()
	known := make(map[uint32]bool)
	for _, k := range p.Keyspaces {
		if err := keys.CheckName(k.Name); err != nil {
			return err
		}
		if err := k.layout().Group.Validate(); err != nil {
			return err
		}
		if known[k.ID] {
			return fmt.Errorf("it has two keyspaces with the id %d", k.ID)
		}
		known[k.ID] = true
	}
	return p.checkParts(known)
}

// checkParts checks that the parts cover each keyspace without a gap.
func (p *plan) checkParts(known map[uint32]bool) error {
	covered := make(map[uint32]bool)
	var before *part
	for i := range p.Parts {
		this := &p.Parts[i]
		switch {
		case !known[this.Keyspace]:
			return fmt.Errorf("part %d refers to an unknown keyspace", i)
		case before != nil && before.Keyspace == this.Keyspace:
			if bytes.Compare(before.Start, this.Start) >= 0 {
				return fmt.Errorf("part %d begins before part %d", i, i-1)
			}
		case covered[this.Keyspace] || len(this.Start) > 0:
			return fmt.Errorf("there is a gap before part %d", i)
		}
		covered[this.Keyspace] = true
		before = this
	}
	if len(covered) != len(known) {
		return errors.New("a keyspace has no parts")
	}
	return nil
}

func (p *plan) at() client.Timestamp { return client.Timestamp(p.Timestamp) }

func (p *plan) byFollower() bool { return p.FullEvery > 0 }

// named returns the keyspace with a name.
func (p *plan) named(name string) (keyspace, bool) {
	if i := slices.IndexFunc(p.Keyspaces, func(k keyspace) bool { return k.Name == name }); i >= 0 {
		return p.Keyspaces[i], true
	}
	return keyspace{}, false
}

// partsOf returns the parts of a keyspace.
func (p *plan) partsOf(id uint32) []part {
	return slices.DeleteFunc(slices.Clone(p.Parts), func(p part) bool { return p.Keyspace != id })
}

// size is the approximate size of the keys and values.
func (p *plan) size() int64 {
	return lists.Sum(p.Parts, func(part part) int64 { return int64(part.Bytes) })
}

// end returns the position where a part ends; nil: the end of the keyspace.
func (p *plan) end(i int) []byte {
	if i+1 < len(p.Parts) && p.Parts[i+1].Keyspace == p.Parts[i].Keyspace {
		return p.Parts[i+1].Start
	}
	return nil
}

// index prepares a plan for keyspace.
func (p *plan) index() {
	p.byID = make(map[uint32]keyspace, len(p.Keyspaces))
	for _, k := range p.Keyspaces {
		p.byID[k.ID] = k
	}
}

// keyspace returns the keyspace of a part.
func (p *plan) keyspace(i int) keyspace {
	k, ok := p.byID[p.Parts[i].Keyspace]
	if !ok {
		panic(fmt.Sprintf("backup: part %d has no keyspace", i)) // check has refused it
	}
	return k
}

func (m *manifest) check(cluster, id string) error {
	if err := m.plan.check(cluster, id); err != nil {
		return err
	}
	for _, name := range m.Dropped {
		if err := keys.CheckName(name); err != nil {
			return err
		}
	}
	for i := range m.Parts {
		if err := m.checkFiles(i, m.Parts[i].Files); err != nil {
			return err
		}
	}
	if m.Pending != nil && !m.Pending.valid() {
		return errors.New("a file of pending work has an invalid entry")
	}
	return checkFunctions(m.Functions)
}

func checkFunctions(all []function) error {
	for _, f := range all {
		if !fileName.MatchString(f.File) || !f.valid() {
			return fmt.Errorf("function %q has an invalid entry", f.Name)
		}
	}
	return nil
}

// checkFiles checks that the files of a part lie in it, in order.
func (p *plan) checkFiles(part int, files []file) error {
	at, end := p.Parts[part].Start, p.end(part)
	for j, f := range files {
		inside := bytes.Compare(f.First, at) >= 0 && (end == nil || bytes.Compare(f.First, end) < 0)
		sized := f.Records > 0 && f.Records <= maxFileData && f.Bytes > 0 && f.Bytes <= maxFileData
		if !inside || !sized || !fileName.MatchString(f.Name) || !f.valid() {
			return fmt.Errorf("file %d of part %d has an invalid entry", j, part)
		}
		at = keys.Next(f.First)
	}
	return nil
}

// parse reads the JSON of a plan, a manifest or the record of a part.
func parse(content []byte, to any) error {
	if err := json.Unmarshal(content, to); err != nil {
		return fmt.Errorf("it is not a file of a Locus backup: %w", err)
	}
	return nil
}
