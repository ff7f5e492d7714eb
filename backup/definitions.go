package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
)

// definitions describe a cluster at the end of a segment. They are polled, so they don't say when something has changed
// within the segment. A log has a new file of them when they change, and each day.
type definitions struct {
	Keyspaces []loggedKeyspace `json:"keyspaces"` // in the order of their ids
	Functions []function       `json:"functions,omitempty"`
	Jobs      *savedJobs       `json:"jobs,omitempty"`
	access
	Omitted []Omission `json:"omitted,omitempty"`
	// Dropped are the keyspaces that were dropped or replaced within the segment, which has their changes until then.
	Dropped []loggedKeyspace `json:"dropped,omitempty"`
}

// loggedKeyspace is a keyspace whose changes a log has.
type loggedKeyspace struct {
	keyspace
	// Since is set if the keyspace has appeared after the chain's first segment. The log then has all records as of this
	// timestamp, so the keyspace needs no full backup.
	Since client.Timestamp `json:"since,omitempty,string"`
	// Until is the timestamp from which a dropped keyspace does not exist.
	Until client.Timestamp `json:"until,omitempty,string"`
	// Expiries says that a trigger needs the deletes of its expired records, or that the keyspace may have an app, whose
	// next deploy can add such a trigger. AllExpiries says that this has been so in all segments of the chain.
	Expiries    bool `json:"expiries,omitempty"`
	AllExpiries bool `json:"all_expiries,omitempty"`
}

func (d *definitions) keyspace(id uint32) (loggedKeyspace, bool) {
	i, ok := slices.BinarySearchFunc(d.Keyspaces, id, func(k loggedKeyspace, id uint32) int { return int(k.ID) - int(id) })
	if !ok {
		return loggedKeyspace{}, false
	}
	return d.Keyspaces[i], true
}

// lost returns the keyspaces of d that later lacks.
func (d *definitions) lost(later *definitions) (gone []loggedKeyspace) {
	for _, k := range d.Keyspaces {
		if _, ok := later.keyspace(k.ID); !ok {
			gone = append(gone, k)
		}
	}
	return gone
}

// unsaved returns the keyspaces of d that are gone at the end of the next segment, which lacks their last changes.
func (d *definitions) unsaved(next *definitions) []loggedKeyspace {
	return slices.DeleteFunc(d.lost(next), func(k loggedKeyspace) bool {
		return slices.ContainsFunc(next.Dropped, func(saved loggedKeyspace) bool { return saved.ID == k.ID })
	})
}

// keyspacesAt returns d.Keyspaces and, in place of their successors, the dropped keyspaces that existed at a timestamp.
func (d *definitions) keyspacesAt(at client.Timestamp) []loggedKeyspace {
	list := slices.Clone(d.Keyspaces)
	for _, k := range d.Dropped {
		switch i := slices.IndexFunc(list, func(other loggedKeyspace) bool { return other.Name == k.Name }); {
		case at < k.Since || at >= k.Until:
		case i < 0:
			list = append(list, k)
		case list[i].Since > at || list[i].Since < k.Since:
			list[i] = k
		}
	}
	slices.SortFunc(list, func(a, b loggedKeyspace) int { return int(a.ID) - int(b.ID) })
	return list
}

// around reads the definitions at both ends of a segment.
func (l changeLog) around(ctx context.Context, previous, n segmentName) (before, end *definitions, err error) {
	var two [2]*definitions
	for i, name := range []segmentName{previous, n} {
		s, _, err := l.read(ctx, name)
		if err == nil {
			two[i], err = l.definitions(ctx, s)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	return two[0], two[1], nil
}

// definitions reads those of a segment.
func (l changeLog) definitions(ctx context.Context, s *segment) (*definitions, error) {
	day, d := l.folder()+"/"+dayOf(s.name.end.at), new(definitions)
	name := day + "/" + s.Definitions.Name
	content, err := l.repo.stored(ctx, definitionsFile, name, s.Definitions.stored, maxFileData)
	if err != nil {
		return nil, err
	}
	if err = parse(content, d); err == nil {
		err = d.check()
	}
	for i := range d.Functions {
		d.Functions[i].folder = day
	}
	return d, l.repo.wrong(name, err)
}

func (d *definitions) check() error {
	for i, k := range slices.Concat(d.Keyspaces, d.Dropped) {
		if err := errors.Join(keys.CheckName(k.Name), k.layout().Group.Validate()); err != nil {
			return err
		}
		if i > 0 && i < len(d.Keyspaces) && d.Keyspaces[i-1].ID >= k.ID {
			return errForeign
		}
	}
	return checkFunctions(d.Functions)
}

// store returns the file that has d for a segment that ends at a timestamp. That is the file of the segment before, if
// nothing has changed. last and before are nil for the first segment of a chain.
func (l changeLog) store(ctx context.Context, db *client.DB, d *definitions, at client.Timestamp, last *segment, before *definitions) (entryFile, error) {
	day, sameDay := l.folder()+"/"+dayOf(at), last != nil && dayOf(last.name.end.at) == dayOf(at)
	for i, f := range d.Functions {
		known := -1
		if sameDay {
			known = slices.IndexFunc(before.Functions, func(old function) bool { return old.Hash == f.Hash })
		}
		var err error
		if known >= 0 {
			d.Functions[i].File, d.Functions[i].stored = before.Functions[known].File, before.Functions[known].stored
		} else if d.Functions[i], err = l.repo.saveModule(ctx, db, day, randomName()+randomName(), f); err != nil {
			return entryFile{}, err
		}
	}
	content, err := json.Marshal(d)
	if err != nil {
		return entryFile{}, err
	}
	if old, _ := json.Marshal(before); sameDay && bytes.Equal(content, old) { // it was marshaled before
		return last.Definitions, nil
	}
	f := entryFile{Name: fmt.Sprintf("%s/%016x-%s", dataFolder, uint64(at), randomName())}
	if before == nil || len(before.unsaved(d)) == 0 {
		f.Name += "-whole" // see doubtfulForm
	}
	name, format := day+"/"+f.Name, byte(formatVersion)
	if slices.ContainsFunc(slices.Concat(d.Keyspaces, d.Dropped), func(k loggedKeyspace) bool { return k.Rules.Strict }) {
		format = formatWithStrictRules // see plan.format
	}
	file := l.repo.codec.encodePaced(nil, format, definitionsFile, name, content, nil)
	f.stored = describe(file)
	return f, l.repo.wrong(name, l.repo.files.Put(ctx, name, file))
}

// within returns the keyspaces, functions and jobs at a timestamp within a segment, from the definitions before it and at its end.
// What has been created by then is taken from the end, and the rest from before. The users are those of the end, because
// a grant may have been revoked just before the timestamp.
func within(before, end *definitions, at client.Timestamp) *definitions {
	d := *end
	d.Keyspaces = end.keyspacesAt(at)
	d.Functions = asOf(before.Functions, end.Functions, at, func(f function) (string, client.Timestamp) {
		if strings.Contains(f.Name, ":") { // the app's restored record chooses among its modules
			return f.Name + f.Hash, f.Registered
		}
		return f.Name, f.Registered
	})
	if before.Jobs != nil && end.Jobs != nil {
		jobs := *end.Jobs
		jobs.Definitions = asOf(before.Jobs.Definitions, jobs.Definitions, at, func(j job) (string, client.Timestamp) {
			return j.ID + "/" + j.Owner, j.Created
		})
		d.Jobs = &jobs
	}
	return &d
}

func asOf[T any](before, end []T, at client.Timestamp, about func(T) (name string, created client.Timestamp)) (list []T) {
	taken := make(map[string]bool)
	for _, x := range slices.Concat(end, before) {
		if name, created := about(x); created <= at && !taken[name] {
			taken[name], list = true, append(list, x)
		}
	}
	return list
}
