package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sort"

	"github.com/locuskv/locus/backup/internal/changelog"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
)

// MomentOptions select a moment of a repository.
type MomentOptions struct {
	At        client.Timestamp // 0: Newest
	Keyspaces []string         // that are wanted; empty: all
	// Cluster is the id of the cluster that is meant. If the repository has no backup of it, its only cluster is.
	Cluster string
	// Backup is the id of the full backup to begin with, whatever its cluster. It is the whole moment unless At is set.
	Backup string

	exclude []string // see RestoreOptions.Exclude
}

// wants reports whether the options select a keyspace. Either half of a protected table stands for both.
func (o MomentOptions) wants(k keyspace) bool {
	among := func(names []string) bool {
		return slices.Contains(names, k.Name) || k.Protected && slices.Contains(names, keys.Partner(k.Name))
	}
	return (len(o.Keyspaces) == 0 || among(o.Keyspaces)) && !among(o.exclude)
}

// Moment is the data of a cluster at one timestamp, as a repository has it: a full backup, and the changes since then. It
// is safe for concurrent use.
type Moment struct {
	repo  *Repository
	place place
	base  Info // the full backup
	// manifest is that of the full backup, with the keyspaces, functions and jobs of the moment. A keyspace that the
	// backup lacks has no parts.
	manifest *manifest
	saved    map[uint32]bool             // the ids of the keyspaces that the backup has
	since    map[uint32]client.Timestamp // of the other keyspaces: see loggedKeyspace.Since
	// lacksExpiries has the ids of the keyspaces of which the segments may lack deletes of expired records.
	lacksExpiries map[uint32]bool
	// recent has the ids of the keyspaces that have appeared within the moment's segment, before or after the moment.
	recent   map[uint32]bool
	nearby   []string // the names of the keyspaces at both ends of that segment
	at       client.Timestamp
	log      changeLog
	segments []segmentName    // that have the changes after the backup
	index    *changelog.Index // the pending work of the backup, and the entries of segments; see load
}

// OpenMoment makes a moment readable without a cluster. It reads and checks all changes since the full backup before it,
// and sorts those of the wanted keyspaces into temporary files, which Close deletes.
func (r *Repository) OpenMoment(ctx context.Context, o MomentOptions) (*Moment, error) {
	m, err := r.locate(ctx, o)
	if err != nil {
		return nil, err
	}
	wanted := func(k keyspace) bool {
		return len(o.Keyspaces) == 0 || slices.Contains(o.Keyspaces, k.Name) || slices.Contains(o.Keyspaces, keys.Partner(k.Name))
	}
	m.manifest.Keyspaces = slices.DeleteFunc(m.manifest.Keyspaces, func(k keyspace) bool { return !wanted(k) })
	m.manifest.Pending = nil
	if err := m.load(ctx, wanted, nil); err != nil {
		return nil, err
	}
	return m, nil
}

// Close deletes the temporary files.
func (m *Moment) Close() { m.index.Close() }

// Backup describes the full backup that the moment begins with.
func (m *Moment) Backup() Info { return m.base }

// Timestamp returns the timestamp of the data.
func (m *Moment) Timestamp() client.Timestamp { return m.at }

// Keyspace describes a keyspace as it was. The other half of a wanted table counts as wanted.
func (m *Moment) Keyspace(name string) (client.KeyspaceInfo, bool) {
	k, ok := m.manifest.named(name)
	info := client.KeyspaceInfo{
		Name: k.Name, ID: k.ID, Group: client.GroupRule(k.layout().Group), Replicas: k.Replicas, Merge: client.MergePolicy(k.Merge),
		Quota: k.Quota, Protected: k.Protected, Audited: k.Audited,
	}
	if k.Hashed {
		info.Partition = client.PartitionHash
	}
	return info, ok
}

// Scan yields the records of in.Keyspace from in.Start to in.End, in the order of the keyspace. They include those of
// locks, and those that have expired since the moment. An error is the last thing that it yields.
func (m *Moment) Scan(ctx context.Context, in client.RangeInfo) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		k, ok := m.manifest.named(in.Keyspace)
		if !ok {
			yield(client.Item{}, &client.KeyspaceNotFoundError{Name: in.Keyspace})
			return
		}
		span := keys.Span{Start: in.Start}
		if len(in.End) > 0 {
			span.End = in.End
		}
		all := pieces(m.manifest.partsOf(k.ID))
		first := sort.Search(len(all), func(i int) bool { return all[i].span.End == nil || bytes.Compare(all[i].span.End, in.Start) > 0 })
		for _, p := range all[first:] {
			if p.span.Intersect(span).Empty() {
				return
			}
			for item, err := range m.records(ctx, k, p, span) {
				if !yield(item, err) || err != nil {
					return
				}
			}
		}
	}
}

// piece is a span of positions, with the one file of the full backup that has records in it.
type piece struct {
	span keys.Span
	file *file // nil: there is none
	// whole is the span in which all records of the file lie. It contains span.
	whole keys.Span
}

// pieces divides a whole keyspace by the files of its parts.
func pieces(parts []part) []piece {
	all := []piece{{}}
	for _, p := range parts {
		for i := range p.Files {
			if last := &all[len(all)-1]; last.file == nil {
				last.file = &p.Files[i]
			} else {
				rest := keys.Span{Start: p.Files[i].First}
				last.span.End, last.whole.End = rest.Start, rest.Start
				all = append(all, piece{rest, &p.Files[i], rest})
			}
		}
	}
	return all
}

// divide cuts those of a keyspace's pieces that have many changes. All keys that were appended since the full backup lie in
// one piece, which a single worker would otherwise write and read back.
func (m *Moment) divide(k keyspace, all []piece) []piece {
	for _, sample := range m.index.Samples() {
		at, ok := bytes.CutPrefix(sample, keys.KeyspacePrefix(k.layout().ID))
		if i := slices.IndexFunc(all, func(p piece) bool { return p.span.Contains(at) }); ok && !bytes.Equal(at, all[i].span.Start) {
			all = slices.Insert(all, i, all[i])
			all[i].span.End, all[i+1].span.Start = at, at
		}
	}
	return all
}

// records yields the records that a piece has at the moment, within a span of positions: those of its file, and in their
// place the last change of each key.
func (m *Moment) records(ctx context.Context, k keyspace, p piece, span keys.Span) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		layout, span := k.layout(), span.Intersect(p.span)
		var batch []byte
		if p.file != nil {
			var err error
			if batch, err = m.repo.records(ctx, m.place, *p.file, layout, p.whole.End); err != nil {
				yield(client.Item{}, err)
				return
			}
		}
		live := func(item client.Item) bool { return item.Expires != 0 && item.Expires <= m.at || yield(item, nil) }
		saved := packed.NewReader(batch)
		more, at := saved.Next(), []byte(nil) // at is the position of saved, if that was needed
		// savedUntil yields the saved records below a position, and skips the one at it.
		savedUntil := func(end []byte) bool {
			for ; more; more, at = saved.Next(), nil {
				if at == nil && (end != nil || !span.Equal(p.whole)) {
					at = position(layout, saved.Key())
				}
				if end != nil && bytes.Compare(at, end) > 0 {
					break
				}
				if at != nil && (bytes.Equal(at, end) || !span.Contains(at)) {
					continue
				}
				if !live(client.Item{
					Key: saved.Key(), Value: saved.Value(), Timestamp: client.Timestamp(saved.Timestamp()), Expires: client.Timestamp(saved.Expires()),
				}) {
					return false
				}
			}
			return true
		}
		prefix, since := keys.KeyspacePrefix(layout.ID), m.savedAt(k.ID)
		global := keys.Span{Start: slices.Concat(prefix, span.Start), End: layout.All().End}
		if span.End != nil {
			global.End = slices.Concat(prefix, span.End)
		}
		for c, err := range changelog.Last(m.index.Changes(global)) {
			if err == nil && len(c.Key) <= layout.HeaderLen() {
				err = changelog.ErrInvalid
			}
			if err = cmp.Or(err, ctx.Err()); err != nil {
				yield(client.Item{}, err)
				return
			}
			if client.Timestamp(c.Timestamp) <= since { // a job had not handled it, but the file has its outcome
				continue
			}
			item := client.Item{
				Key: c.Key[layout.HeaderLen():], Value: c.Value, Timestamp: client.Timestamp(c.Timestamp), Expires: client.Timestamp(c.Expires),
			}
			if item.Value == nil {
				item.Value = []byte{} // as in a scan of the cluster
			}
			if !savedUntil(c.Key[len(prefix):]) || !c.Deleted && !live(item) {
				return
			}
		}
		savedUntil(nil)
	}
}

// savedAt returns the timestamp at which the full backup has the records of a keyspace; 0 if the log has all of them.
func (m *Moment) savedAt(id uint32) client.Timestamp {
	if m.saved[id] {
		return m.base.Timestamp
	}
	return 0
}

// load reads and sorts the pending work of the full backup, the key records of the log, and the changes of the wanted
// keyspaces. If a segment lacks key records, the moment has no pending work. progress counts segments, and may be nil.
func (m *Moment) load(ctx context.Context, wanted func(keyspace) bool, progress Progress) (err error) {
	if m.manifest.Pending == nil && len(m.segments) == 0 {
		return nil
	}
	changesOf := make(map[ids.KeyspaceID]bool)
	for _, k := range m.manifest.Keyspaces {
		changesOf[ids.KeyspaceID(k.ID)] = wanted(k)
	}
	if len(m.segments) == 0 {
		progress = nil
	}
	pending, done := m.manifest.Pending, newCounter(progress, int64(len(m.segments)))
	lacking := "" // why the moment has no pending work
	if pending == nil {
		lacking = "the full backup has no tasks and messages"
	}
	m.index, err = changelog.Build(ctx, "", func(add func(changelog.Entry) error) error {
		needed := func(e changelog.Entry) error {
			if id, _ := keys.KeyspaceOf(e.Key); e.Record && pending == nil || !e.Record && !changesOf[id] {
				return nil
			}
			return add(e)
		}
		if pending != nil {
			if err := m.repo.entries(ctx, m.place.folder(), pending.Files, needed); err != nil {
				return err
			}
		}
		// The first segment may begin before the backup. Its early key records do no harm, because the last version counts.
		between := func(e changelog.Entry) error {
			id, _ := keys.KeyspaceOf(e.Key)
			if at := client.Timestamp(e.Timestamp); at > m.at || !e.Record && at <= m.savedAt(uint32(id)) {
				return nil
			}
			return needed(e)
		}
		return m.log.each(ctx, m.segments, func(s *segment) error {
			done.advance(1)
			lacking = cmp.Or(s.NoRecords, lacking)
			return nil
		}, between)
	})
	if lacking != "" && m.manifest.Jobs != nil { // otherwise the restore says that it has no jobs and tasks at all
		m.manifest.Omitted = append(m.manifest.Omitted, Omission{Kind: "tasks", Reason: lacking})
	}
	if lacking != "" {
		m.manifest.Pending = nil
	}
	return err
}

// continueTo makes m, which is a full backup, the moment at a later timestamp. It reads only definitions. Only the
// keyspaces that the options want must be right.
func (m *Moment) continueTo(ctx context.Context, o MomentOptions) error {
	chain, err := m.log.chain(ctx, m.base.Timestamp, o.At)
	if err != nil {
		return err
	}
	before, end, err := m.log.around(ctx, chain[len(chain)-2], chain[len(chain)-1])
	if err != nil {
		return err
	}
	m.at, m.segments = o.At, chain[1:]
	return m.describe(chain[0].end.at, chain[len(chain)-1], before, end, o)
}

// errNotSaved says that a full backup and the segments after it lack a part of a keyspace. An older backup may have it.
var errNotSaved = errors.New("is missing from the full backup before that time, or from the changes that follow it")

// describe gives the manifest the definitions of the moment, which lies in a segment. before and end are the definitions at
// the two ends of the segment. The segments of the moment begin at from.
func (m *Moment) describe(from client.Timestamp, last segmentName, before, end *definitions, o MomentOptions) error {
	d, base := end, m.manifest
	m.since, m.recent = make(map[uint32]client.Timestamp), make(map[uint32]bool)
	m.lacksExpiries = make(map[uint32]bool)
	for _, k := range slices.Concat(before.Keyspaces, end.Keyspaces, end.Dropped) {
		m.nearby = append(m.nearby, k.Name)
	}
	if m.at < last.end.at {
		for _, k := range before.unsaved(end) {
			if slices.ContainsFunc(end.Keyspaces, func(next loggedKeyspace) bool { return next.Name == k.Name && next.Since <= m.at }) {
				continue // another keyspace had the name by then
			}
			if o.wants(k.keyspace) {
				return fmt.Errorf("keyspace %q was dropped or replaced between %s and %s, and its last changes are not saved: "+
					"restore it as of %s, or leave it out (--exclude %[1]s)", k.Name, timeOf(last.after.at), timeOf(last.end.at), last.after.at)
			}
		}
		d = within(before, end, m.at)
	}
	base.Keyspaces = nil
	base.Functions = d.Functions
	base.Jobs = d.Jobs
	base.Omitted = d.Omitted
	if d.Users != nil || d.Enforced != nil {
		base.access = d.access
	}
	for _, k := range d.Keyspaces {
		m.lacksExpiries[k.ID] = !k.AllExpiries

		// Either the segments have the log's copy of the keyspace, or they have all its changes since the full backup.
		unsaved := !m.saved[k.ID] && k.Since < from || m.saved[k.ID] && k.Since > m.base.Timestamp
		switch {
		case unsaved && o.wants(k.keyspace):
			return fmt.Errorf("keyspace %q %w", k.Name, errNotSaved)
		case unsaved, k.Since > m.at && !o.wants(k.keyspace):
		case k.Since > m.at:
			reason := "it was created or restored later, by " + timeOf(k.Since)
			base.Omitted = append(base.Omitted, Omission{Kind: "records", Keyspace: k.Name, Reason: reason})
		default:
			base.Keyspaces = append(base.Keyspaces, k.keyspace)
			if !m.saved[k.ID] {
				m.since[k.ID], m.recent[k.ID] = k.Since, k.Since == last.after.at && m.at < last.end.at
			}
		}
	}
	base.index()
	base.Parts = slices.DeleteFunc(base.Parts, func(p part) bool { return base.byID[p.Keyspace].Name == "" })
	if name, lacks := base.lacks(o.Keyspaces); lacks {
		return fmt.Errorf("there was no keyspace %q then", name)
	}
	return nil
}
