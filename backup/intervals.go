package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"regexp"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/text/moment"
)

// Newest stands for the last moment that a repository has.
const Newest = client.Timestamp(hlc.Max)

func timeOf(at client.Timestamp) string { return moment.Format(at) }

// Interval is a time in which every moment can be restored, both ends included.
type Interval struct {
	Cluster  string
	Selected []string // as in Info
	Excluded []string
	From, To client.Timestamp
	Omitted  []Omission // what the backup's user was not allowed to see at To
}

// String returns the two ends, rounded inwards to the milliseconds that a time can name.
func (i Interval) String() string {
	from := client.Timestamp(hlc.Timestamp(i.From).Prev().AddMillis(1))
	if from.Time().After(i.To.Time()) {
		return fmt.Sprintf("%s to %s", i.From, i.To)
	}
	return timeOf(from) + " to " + timeOf(i.To)
}

// Intervals returns the times that continuous backups cover, the newest first. It reads few of the segments, so
// Verify may still find one damaged. A full backup outside of them can be restored too.
func (r *Repository) Intervals(ctx context.Context) (all []Interval, err error) {
	places, err := r.places(ctx)
	if err != nil {
		return nil, err
	}
	logs, err := r.logs(ctx, places)
	for _, l := range logs {
		found, err := l.intervals(ctx, places)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	slices.SortFunc(all, func(a, b Interval) int { return cmp.Compare(b.To, a.To) })
	return all, err
}

// logs returns the logs of the clusters of some backups.
func (r *Repository) logs(ctx context.Context, places []place) (logs []changeLog, err error) {
	seen := make(map[string]bool)
	for _, p := range places {
		if seen[p.cluster] {
			continue
		}
		seen[p.cluster] = true
		names, err := r.files.List(ctx, p.cluster)
		if err != nil {
			return nil, r.unreachable(err)
		}
		for _, name := range names {
			if strings.HasPrefix(name, logPrefix) {
				logs = append(logs, changeLog{r, p.cluster, name})
			}
		}
	}
	return logs, nil
}

// planned is a backup that has a plan.
type planned struct {
	*plan
	complete bool
}

// backups yields the backups among places that the log continues, in their order. It skips those that can't be read.
func (l changeLog) backups(ctx context.Context, places []place) iter.Seq2[planned, error] {
	return func(yield func(planned, error) bool) {
		for _, p := range places {
			if p.cluster != l.cluster {
				continue
			}
			names, err := l.repo.files.List(ctx, p.folder())
			if err != nil {
				yield(planned{}, l.repo.unreachable(err))
				return
			}
			if !slices.Contains(names, planName) {
				continue
			}
			found, err := l.repo.plan(ctx, p)
			if isDamage(err) || errors.Is(err, errOtherKey) || errors.Is(err, errSealed) || errors.Is(err, errUnsealed) {
				continue
			}
			if (err != nil || l.repo.log(l.cluster, found.selection) == l) && !yield(planned{found, isComplete(names)}, err) {
				return
			}
		}
	}
}

// oldestBackup returns the lowest of a timestamp and those of the log's backups that count.
func (l changeLog) oldestBackup(ctx context.Context, oldest client.Timestamp, counts func(planned) bool) (client.Timestamp, error) {
	places, err := l.repo.places(ctx)
	if err != nil {
		return 0, err
	}
	for b, err := range l.backups(ctx, places) {
		if err != nil {
			return 0, err
		}
		if counts(b) {
			oldest = min(oldest, b.at())
		}
	}
	return oldest, nil
}

// isDamage reports whether an error of a file says that it is gone or wrong, and not that the repository is unreachable.
func isDamage(err error) bool {
	return errors.Is(err, errDamaged) || errors.Is(err, errForeign) || errors.Is(err, errTooLarge) || errors.Is(err, fs.ErrNotExist)
}

func (l changeLog) intervals(ctx context.Context, places []place) (all []Interval, err error) {
	var bases []client.Timestamp
	var of selection
	for b, err := range l.backups(ctx, places) {
		if err != nil {
			return nil, err
		}
		if b.complete {
			bases, of = append(bases, b.at()), b.selection
		}
	}
	slices.Sort(bases)
	if len(bases) == 0 {
		return nil, nil
	}
	segments, err := l.segments(ctx, bases[0], Newest)
	if err != nil {
		return nil, err
	}
	lossy, err := l.lossy(ctx, segments)
	reach := make(map[link]client.Timestamp) // of each segment: the end of the oldest that its chain has
	ends := make(map[client.Timestamp]segmentName)
	for _, n := range segments {
		ends[n.end.at] = n
		oldest, ok := reach[n.after]
		if !ok {
			oldest = n.end.at
		}
		reach[n.end] = oldest
		i, _ := slices.BinarySearch(bases, oldest)
		if i == len(bases) || bases[i] > n.end.at {
			continue
		}
		from := bases[i]
		if lossy[n] {
			from = n.end.at
		}
		if last := len(all) - 1; last >= 0 && all[last].To >= from {
			all[last].To = n.end.at
		} else {
			all = append(all, Interval{Cluster: l.cluster, Selected: of.Selected, Excluded: of.Excluded, From: from, To: n.end.at})
		}
	}
	for i := range all {
		all[i].Omitted = l.omitted(ctx, ends[all[i].To])
	}
	return all, err
}

// omitted returns what a segment has left out, or nothing if it cannot be read, which Verify reports.
func (l changeLog) omitted(ctx context.Context, n segmentName) []Omission {
	s, _, err := l.read(ctx, n)
	if err != nil {
		return nil
	}
	d, err := l.definitions(ctx, s)
	if err != nil {
		return nil
	}
	return d.Omitted
}

// doubtfulForm matches a file of definitions unless its name says that its first segment has saved all dropped keyspaces.
var doubtfulForm = regexp.MustCompile(`^[0-9a-f]{16}-[0-9a-f]{8}$`)

// lossy returns those of some ordered segments that lack the last changes of a dropped keyspace.
func (l changeLog) lossy(ctx context.Context, segments []segmentName) (_ map[segmentName]bool, err error) {
	lossy, byEnd := make(map[segmentName]bool), make(map[link]segmentName)
	var doubtful []string
	for i, n := range segments {
		if day := dayOf(n.end.at); i == 0 || day != dayOf(segments[i-1].end.at) {
			if doubtful, err = l.list(ctx, day+"/"+dataFolder, doubtfulForm); err != nil {
				return nil, err
			}
		}
		_, changed := slices.BinarySearchFunc(doubtful, hexOf(n.end.at), func(name, at string) int { return cmp.Compare(name[:len(at)], at) })
		if previous, ok := byEnd[n.after]; ok && changed {
			before, end, err := l.around(ctx, previous, n)
			if err != nil && !isDamage(err) {
				return nil, err
			}
			lossy[n] = err != nil || len(before.unsaved(end)) > 0
		}
		byEnd[n.end] = n
	}
	return lossy, nil
}

// NotRestorableError says that a repository does not have a moment.
type NotRestorableError struct {
	At        client.Timestamp
	Intervals []Interval // that the repository has of the cluster, the newest first
	Cause     error
	// Other is the id of a backup of another cluster, from which the moment can be restored; empty: there is none.
	Other string
}

func (e *NotRestorableError) Error() string {
	text := fmt.Sprintf("%s can't be restored: %v", timeOf(e.At), e.Cause)
	if e.Other != "" {
		return fmt.Sprintf("%s; a backup of another cluster leads there: add its id, %s", text, e.Other)
	}
	if len(e.Intervals) == 0 {
		return text + "; no continuous backup covers any time, and locus backup list shows the full backups"
	}
	const most = 3
	some := lists.Map(e.Intervals[:min(len(e.Intervals), most)], Interval.String)
	if len(e.Intervals) > most {
		some = append(some, "more in locus backup list")
	}
	return text + "; restorable are " + strings.Join(some, ", and ")
}

func (e *NotRestorableError) Unwrap() error { return e.Cause }
