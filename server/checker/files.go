package checker

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/hlc"
)

// A directory has at most maxFiles reports, of maxFileBytes together. The oldest ones make room for a new one.
const (
	maxFiles     = 1000
	maxFileBytes = 256 << 20
)

// Files saves reports in a directory, as JSON (docs/internals/format.md). They have users' data, so only their owner can read them.
type Files struct {
	Dir string // created with the first report
	// UserKey returns the name of the keyspace and the user's key for a global key; false if it is not known.
	UserKey func(global []byte) (keyspace string, key []byte, ok bool)
}

type reportFile struct {
	Format      int              `json:"format"`
	Range       uint64           `json:"range"`
	Timestamp   string           `json:"timestamp"`
	Time        time.Time        `json:"time"`
	Result      string           `json:"result"`
	Versions    []versionFile    `json:"versions"`
	Incomplete  string           `json:"incomplete,omitempty"`
	Differences []differenceFile `json:"differences"`
}

type versionFile struct {
	Stores  []string `json:"stores"`
	Digest  string   `json:"digest"`
	Entries uint64   `json:"entries"`
	Records uint64   `json:"records"`
}

type differenceFile struct {
	Kind      string        `json:"kind"`
	Keyspace  string        `json:"keyspace,omitempty"`
	Key       *string       `json:"key,omitempty"`
	KeyBase64 []byte        `json:"key_base64,omitempty"`
	Position  []byte        `json:"position"`
	Versions  []*recordFile `json:"versions"`
}

type recordFile struct {
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
	Size        uint64  `json:"size"`
	Timestamp   string  `json:"timestamp,omitempty"`
	Expires     string  `json:"expires,omitempty"`
}

// Save writes a report durably, and returns the path of its file.
func (f Files) Save(r *Report) (string, error) {
	content, err := json.MarshalIndent(f.encode(r), "", " ")
	if err != nil {
		return "", fmt.Errorf("checker: encode a report: %w", err)
	}
	path := filepath.Join(f.Dir, fmt.Sprintf("%s-r%d.json", r.Timestamp, uint64(r.Range)))
	if err := f.write(path, append(content, '\n')); err != nil {
		return "", fmt.Errorf("checker: save a report: %w", err)
	}
	return path, nil
}

func (f Files) write(path string, content []byte) error {
	if err := os.MkdirAll(f.Dir, 0o700); err != nil {
		return err
	}
	if err := f.prune(int64(len(content)), 0); err != nil {
		return err
	}
	file, err := os.CreateTemp(f.Dir, filepath.Base(path)+".*.tmp") // its mode is 0600
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	if err = errors.Join(err, file.Sync(), file.Close()); err == nil {
		err = os.Rename(file.Name(), path)
	}
	if err != nil {
		_ = os.Remove(file.Name())
		return err
	}
	return errors.Join(vfs.OS().SyncDir(f.Dir), vfs.OS().SyncDir(filepath.Dir(f.Dir)))
}

// prune removes the reports from before limit, and the oldest ones until another of a size fits. Other files are left alone.
func (f Files) prune(size int64, limit hlc.Timestamp) error {
	entries, err := os.ReadDir(f.Dir) // sorted by name, and so by time
	if err != nil {
		return err
	}
	files := 1
	for _, e := range slices.Backward(entries) {
		stamp, _, _ := strings.Cut(e.Name(), "-r")
		info, err := e.Info()
		at, ours := hlc.Parse(stamp)
		if !ours || err != nil {
			continue
		}
		if files, size = files+1, size+info.Size(); files <= maxFiles && size <= maxFileBytes && at >= limit {
			continue
		}
		if err := os.Remove(filepath.Join(f.Dir, e.Name())); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// RemoveBefore durably removes the reports on data that is older than a timestamp.
func (f Files) RemoveBefore(limit hlc.Timestamp) error {
	if err := f.prune(0, limit); !errors.Is(err, os.ErrNotExist) {
		return cmp.Or(err, vfs.OS().SyncDir(f.Dir))
	}
	return nil
}

func (f Files) encode(r *Report) reportFile {
	out := reportFile{
		Format: 1, Range: uint64(r.Range), Timestamp: r.Timestamp.String(), Time: r.Timestamp.Time().UTC(), Result: ResultName(r.Result),
		Incomplete: r.Incomplete, Differences: make([]differenceFile, len(r.Differences)),
	}
	for _, v := range r.Versions {
		version := versionFile{Digest: fmt.Sprintf("%016x", v.Sum), Entries: v.Entries, Records: v.Records}
		for _, store := range v.Stores {
			version.Stores = append(version.Stores, store.String())
		}
		out.Versions = append(out.Versions, version)
	}
	for i, d := range r.Differences {
		out.Differences[i] = f.encodeDifference(d)
	}
	return out
}

func (f Files) encodeDifference(d Difference) differenceFile {
	some := cmp.Or(d...)
	out := differenceFile{Kind: strings.ToLower(some.Kind.String()), Position: some.Position, Versions: make([]*recordFile, len(d))}
	if keyspace, key, ok := f.UserKey(some.Key); ok {
		out.Keyspace = keyspace
		out.Key, out.KeyBase64 = textOrBytes(key)
	}
	for i, rec := range d {
		if rec != nil {
			out.Versions[i] = encodeRecord(rec)
		}
	}
	return out
}

func encodeRecord(rec *locuspb.DigestRecord) *recordFile {
	out := &recordFile{Size: rec.Size}
	out.Value, out.ValueBase64 = textOrBytes(rec.Value)
	if rec.Timestamp != 0 {
		out.Timestamp = hlc.Timestamp(rec.Timestamp).String()
	}
	if rec.Expires != 0 {
		out.Expires = hlc.Timestamp(rec.Expires).String()
	}
	return out
}

// textOrBytes returns b as a text if it is UTF-8, and otherwise as it is.
func textOrBytes(b []byte) (*string, []byte) {
	if utf8.Valid(b) {
		return new(string(b)), nil
	}
	return nil, b
}
