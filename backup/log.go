package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/locuskv/locus/backup/internal/changelog"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
)

// selection says which keyspaces of a cluster a backup or a log has.
type selection struct {
	Selected []string `json:"selected,omitempty"` // the keyspaces that the user chose; empty: all
	Excluded []string `json:"excluded,omitempty"` // the keyspaces that the user left out of all
}

// changeLog has the changes of one selection of a cluster's keyspaces, in segments. It continues every full backup of the
// same selection.
type changeLog struct {
	repo    *Repository
	cluster string
	name    string // of its folder
}

const logPrefix = "log-"

func (r *Repository) log(cluster string, s selection) changeLog {
	sum := sha256.Sum256([]byte(strings.Join(s.Selected, "/") + "//" + strings.Join(s.Excluded, "/")))
	return changeLog{r, cluster, fmt.Sprintf("%s%x", logPrefix, sum[:8])}
}

func (l changeLog) folder() string { return l.cluster + "/" + l.name }

// A log has a folder for each day, with a folder for each hour, in UTC. The order of their names is that of their times.
func dayOf(at client.Timestamp) string  { return at.Time().UTC().Format("20060102") }
func hourOf(at client.Timestamp) string { return at.Time().UTC().Format("20060102/15") }

// hexOf returns a timestamp as the names of files begin with it.
func hexOf(at client.Timestamp) string { return fmt.Sprintf("%016x", uint64(at)) }

var (
	dayForm     = regexp.MustCompile(`^\d{8}$`)
	hourForm    = regexp.MustCompile(`^\d{2}$`)
	segmentForm = regexp.MustCompile(`^([0-9a-f]{16})-([0-9a-f]{8})-after-([0-9a-f]{16})-([0-9a-f]{8})$`)
)

// link identifies a segment: by the timestamp at which it ends, and a random number.
type link struct {
	at     client.Timestamp
	random uint32
}

// segmentName is what the name of a segment's file says. The segment has all changes above after.at, up to end.at.
//
// Rule O21: A moment is restorable only through an unbroken chain of segments.
// A segment is written when all ranges have been read up to its end, and names the segment that it continues. A restore
// follows these names back to the timestamp of a full backup. Two followers may continue the same segment, and either
// branch is complete. The first segment of a chain continues itself, which tells a gap from a file that is missing.
//
// Without it: one file of a day's thousands is lost, and the restore silently lacks five seconds of writes.
//
// Tests: TestO21….
type segmentName struct{ end, after link }

func (n segmentName) first() bool { return n.end == n.after }

// path returns the name of the file within the log's folder.
func (n segmentName) path() string {
	return fmt.Sprintf("%s/%016x-%08x-after-%016x-%08x", hourOf(n.end.at), uint64(n.end.at), n.end.random, uint64(n.after.at), n.after.random)
}

func parseSegmentName(hour, name string) (n segmentName, ok bool) {
	m := segmentForm.FindStringSubmatch(name)
	if m == nil {
		return n, false
	}
	number := func(i int) uint64 { v, _ := strconv.ParseUint(m[i], 16, 64); return v } // the form allows no error
	n = segmentName{link{client.Timestamp(number(1)), uint32(number(2))}, link{client.Timestamp(number(3)), uint32(number(4))}}
	return n, hourOf(n.end.at) == hour && (n.first() || n.after.at < n.end.at)
}

// segment describes a segment. Its file has the length of this header as 4 bytes, the header as JSON, and a batch of entries.
type segment struct {
	name segmentName
	Path string `json:"path"` // of name; a file that is not encrypted could otherwise be taken for another
	selection
	// Began is the end of the chain's first segment.
	Began client.Timestamp `json:"began,string"`
	// Definitions is the file, in the folder of the day, that describes the cluster at the segment's end.
	Definitions entryFile `json:"definitions"`
	// Files, in the folder of the hour, have the entries that did not fit into the segment's own file.
	Files []entryFile `json:"files,omitempty"`
	// NoRecords says why the segment has no key records; empty: it has them.
	NoRecords string `json:"no_records,omitempty"`

	// inline is set, while the segment is written, if it or one of its Files has a job with an inline payload.
	inline atomic.Bool
}

// write stores a segment. Crash: files of s.Files that no segment names are deleted with their hour.
func (l changeLog) write(ctx context.Context, s *segment, entries []byte) error {
	s.Path = s.name.path()
	header, err := json.Marshal(s)
	if err != nil {
		return err
	}
	name := l.folder() + "/" + s.Path
	content := slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(len(header))), header, entries)
	file := l.repo.codec.encodePaced(nil, formatOfRecords(s.inline.Load()), segmentFile, name, content, nil)
	return l.repo.wrong(name, l.repo.files.Put(ctx, name, file))
}

// read returns the header of a segment, and the entries in its own file.
func (l changeLog) read(ctx context.Context, n segmentName) (s *segment, entries []byte, err error) {
	name := l.folder() + "/" + n.path()
	content, err := l.repo.read(ctx, segmentFile, name, maxFileData)
	if err != nil {
		return nil, nil, err
	}
	if len(content) < 4 || int64(binary.BigEndian.Uint32(content)) > int64(len(content)-4) {
		return nil, nil, l.repo.wrong(name, errForeign)
	}
	s, end := &segment{name: n}, 4+binary.BigEndian.Uint32(content)
	err = parse(content[4:end], s)
	if err == nil && (s.Path != n.path() || l.repo.log(l.cluster, s.selection) != l || s.Definitions.invalid() ||
		slices.ContainsFunc(s.Files, entryFile.invalid)) {
		err = fmt.Errorf("%w: it was moved or renamed", errForeign)
	}
	return s, content[end:], l.repo.wrong(name, err)
}

// segmentsAtOnce is how many segments are fetched at a time. Most are small, so their round trips count.
const segmentsAtOnce = 16

// each reads segments, and calls found with the header and add with the entries of each, in no order and one at a time.
func (l changeLog) each(ctx context.Context, names []segmentName, found func(*segment) error, add func(changelog.Entry) error) error {
	turn := make(chan struct{}, 1)
	return parallel.Limited(ctx, len(names), segmentsAtOnce, func(ctx context.Context, i int) (err error) {
		defer func() {
			if isDamage(err) {
				err = fmt.Errorf("the changes after %s can't be read: %w", timeOf(names[i].after.at), err)
			}
		}()
		s, entries, err := l.read(ctx, names[i])
		if err != nil {
			return err
		}
		turn <- struct{}{}
		defer func() { <-turn }()
		if err := found(s); err != nil {
			return err
		}
		if err := l.repo.eachEntry(l.folder()+"/"+s.Path, entries, add); err != nil {
			return err
		}
		return l.repo.entries(ctx, l.folder()+"/"+hourOf(s.name.end.at), s.Files, add)
	})
}

// list returns the names of a form in a folder of the log, in order.
func (l changeLog) list(ctx context.Context, folder string, form *regexp.Regexp) ([]string, error) {
	names, err := l.repo.files.List(ctx, strings.TrimSuffix(l.folder()+"/"+folder, "/"))
	if err != nil {
		return nil, l.repo.unreachable(err)
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return !form.MatchString(name) }), nil
}

// hours returns the folders of the hours, in order.
func (l changeLog) hours(ctx context.Context) ([]string, error) {
	days, err := l.list(ctx, "", dayForm)
	if err != nil {
		return nil, err
	}
	hours := make([][]string, len(days))
	err = parallel.Limited(ctx, len(days), segmentsAtOnce, func(ctx context.Context, i int) (err error) {
		hours[i], err = l.list(ctx, days[i], hourForm)
		for j, hour := range hours[i] {
			hours[i][j] = days[i] + "/" + hour
		}
		return err
	})
	return slices.Concat(hours...), err
}

// segmentsOf returns the segments that end in an hour, in the order of their ends. after is as for storage.ListAfter.
func (l changeLog) segmentsOf(ctx context.Context, hour, after string) (found []segmentName, err error) {
	names, err := l.repo.files.ListAfter(ctx, l.folder()+"/"+hour, after)
	if err != nil {
		return nil, l.repo.unreachable(err)
	}
	slices.Sort(names)
	for _, name := range names {
		if n, ok := parseSegmentName(hour, name); ok {
			found = append(found, n)
		}
	}
	return found, nil
}

// segments returns, in the order of their ends, at least the segments from the last one that ends by from, to the first one
// that reaches to.
func (l changeLog) segments(ctx context.Context, from, to client.Timestamp) (all []segmentName, err error) {
	hours, err := l.hours(ctx)
	if err != nil {
		return nil, err
	}
	start, _ := slices.BinarySearch(hours, hourOf(from))
	for i := start; i < len(hours) && err == nil && (len(all) == 0 || all[len(all)-1].end.at < to); i++ {
		var more []segmentName
		more, err = l.segmentsOf(ctx, hours[i], "")
		all = append(all, more...)
	}
	for i := start - 1; i >= 0 && err == nil && (len(all) == 0 || all[0].end.at > from || i == start-1); i-- {
		var more []segmentName
		more, err = l.segmentsOf(ctx, hours[i], "")
		all = append(more, all...)
	}
	return all, err
}

// newest returns the segment that ends last; ok is false if the log has none. It looks at the hour of guess first,
// and there only at the segments that end at known or later.
func (l changeLog) newest(ctx context.Context, guess, known client.Timestamp) (n segmentName, ok bool, err error) {
	var found []segmentName
	if guess != Newest {
		found, err = l.segmentsOf(ctx, hourOf(guess), hexOf(known))
	}
	if err == nil && len(found) == 0 {
		var hours []string
		hours, err = l.hours(ctx)
		for i := len(hours) - 1; i >= 0 && err == nil && len(found) == 0; i-- {
			found, err = l.segmentsOf(ctx, hours[i], "")
		}
	}
	if err != nil || len(found) == 0 {
		return n, false, err
	}
	return found[len(found)-1], true, nil
}

// The reasons why a log does not lead from one timestamp to another.
var (
	errNoLog   = errors.New("no continuous backup has saved the changes until then")
	errGap     = errors.New("the continuous backup has a gap")
	errMissing = errors.New("is missing")
)

// chain returns the segments that lead from one timestamp to a later one, in order. The first ends at from or before, and
// the last at to or later.
func (l changeLog) chain(ctx context.Context, from, to client.Timestamp) (chain []segmentName, err error) {
	all, err := l.segments(ctx, from, to)
	if err != nil {
		return nil, err
	}
	i, _ := slices.BinarySearchFunc(all, to, func(n segmentName, at client.Timestamp) int { return cmp.Compare(n.end.at, at) })
	if i == len(all) {
		return nil, errNoLog
	}
	for chain = append(chain, all[i]); all[i].end.at > from; chain = append(chain, all[i]) {
		n := all[i]
		if n.first() {
			return nil, fmt.Errorf("%w before %s", errGap, timeOf(n.end.at))
		}
		for i >= 0 && all[i].end != n.after {
			i--
		}
		if i < 0 {
			return nil, l.missing(n)
		}
	}
	slices.Reverse(chain)
	return chain, nil
}

// missing returns the error for a segment whose predecessor does not exist.
func (l changeLog) missing(n segmentName) error {
	name := fmt.Sprintf("%s/%s/%016x-%08x-after-*", l.folder(), hourOf(n.after.at), uint64(n.after.at), n.after.random)
	return l.repo.wrong(name, fmt.Errorf("this segment, which has the changes up to %s, %w", timeOf(n.after.at), errMissing))
}

// prune deletes the hours that no moment from a timestamp on needs. It keeps the last segment before the timestamp,
// because that describes the cluster there, and because a follower may be about to continue it.
//
// Crash: the oldest hours go first, so what is left is still a chain.
func (l changeLog) prune(ctx context.Context, from client.Timestamp) error {
	needed, err := l.segments(ctx, from, 0)
	if err != nil || len(needed) == 0 {
		return err
	}
	hours, err := l.hours(ctx)
	if err != nil {
		return err
	}
	kept := needed[0].end.at
	for _, hour := range hours {
		if hour >= hourOf(kept) {
			break
		}
		if err := l.empty(ctx, hour); err != nil {
			return err
		}
	}
	days, err := l.list(ctx, "", dayForm)
	for _, day := range days {
		if err == nil && day < dayOf(kept) {
			err = l.empty(ctx, day)
		}
	}
	return err
}

// empty removes the files of an hour or of a day.
func (l changeLog) empty(ctx context.Context, folder string) error {
	for _, inside := range []string{"", "/" + dataFolder, "/" + functionFolder} {
		if err := l.repo.empty(ctx, l.folder()+"/"+folder+inside); err != nil {
			return err
		}
	}
	return nil
}
