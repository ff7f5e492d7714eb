package rewind

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf/operators"
)

// owners knows the tables and queues that the keys of the keyspace belong to. Only compare's goroutine uses it.
type owners struct {
	ofTables bool
	tables   map[string]*openTable
	// group is the last one that was examined, and queued the refusal of its records if it is a queue.
	group  string
	queued error
}

type openTable struct {
	*tables.Table
	check   func(key, value []byte, expires time.Time) error
	refusal error // of all its records
}

var definitionKey = tuple.MustPack(0, "definition")

// partitioned reports whether a keyspace has the groups of partitioned tables.
func partitioned(k client.KeyspaceInfo) bool { return k.Group == client.GroupRule{Elements: 1} }

// findTables finds out whether the keyspace has the records of tables. It fails if none of the selected ones can be written.
func (r *run) findTables(ctx context.Context) (err error) {
	if name, ok := strings.CutSuffix(r.Keyspace, tables.IndexSuffix); ok {
		return r.refuseIndexes(ctx, name)
	}
	r.owners.tables = make(map[string]*openTable)
	if r.owners.ofTables, err = r.hasTables(ctx, r.keyspace); err != nil {
		return err
	}
	if r.Table == "" && (!r.owners.ofTables || partitioned(r.keyspace)) {
		return nil
	}
	t, err := r.open(ctx, cmp.Or(r.Table, r.Keyspace))
	if err != nil {
		return err
	}
	r.owners.ofTables = true
	return t.refusal
}

// checkLayouts refuses the rewind if a selected table has got a partition since then, or is getting one. Its records have
// other keys on the two sides, so all present ones would be deleted.
func (r *run) checkLayouts(ctx context.Context) error {
	listed, err := tables.PartitionedTables(tableclient.Reader(ctx, r.db), r.Keyspace)
	for _, t := range listed {
		if r.Table != "" && r.Table != t.Name() {
			continue
		}
		now, _ := t.Describe(nil) // open reports a table without a valid definition
		then, err := t.SpecBy(func(keyspace string, key []byte) ([]byte, bool, error) {
			value, err := r.get(ctx, r.then, keyspace, r.position(key))
			return value, value != nil, err
		})
		if err != nil {
			return err
		} else if then.Moving || now.Moving || then.Key != nil && now.Key != nil && then.Colocated != now.Colocated {
			return invalid(`the partition of the table %s has changed since that time, or is changing: choose a later time or another `+
				`table, or use "locus restore REPO --at TIME -k %s --replace"`, t.Name(), r.Keyspace)
		}
	}
	return err
}

// checkTriggers refuses an app with triggers, unless one table or only counters are selected. What the triggers maintain
// would be corrected twice: by the rewind, and by the triggers that its writes fire.
func (r *run) checkTriggers(ctx context.Context) error {
	onlyCounters := keys.PrefixSpan([]byte(appfmt.Counters)).Intersect(r.span).Equal(r.span)
	if r.Table != "" || onlyCounters || operators.RequirementsOf(&operators.Query{Where: r.Where}).Table != "" {
		return nil
	}
	functions, err := r.db.Functions(ctx)
	if !slices.ContainsFunc(functions, func(f client.FunctionInfo) bool { return strings.HasPrefix(f.Name, r.Keyspace+":") }) {
		return err
	}
	cure := fmt.Sprintf(`rewind each table that no trigger maintains with --table %s:TABLE, and the triggers correct the rest, `+
		`or use "locus restore REPO --at TIME -k %[1]s --replace"`, r.Keyspace)
	unseen := appclient.CheckGrants(ctx, r.db, r.Keyspace)
	if errors.As(unseen, new(*client.DeniedError)) {
		return invalid("the app %s may have triggers that only its administrators see: %s", r.Keyspace, cure)
	}
	jobs, err := r.db.ListJobs(ctx, client.JobFilter{Unfinished: true, Brief: true})
	for _, j := range jobs {
		if j.Kind == client.JobTrigger && j.Keyspace == r.Keyspace {
			return invalid("the trigger %s runs for the writes of a rewind, so what it maintains would change twice: %s", j.ID, cure)
		}
	}
	return cmp.Or(unseen, err)
}

// checkJobs refuses keys on which a job is running, because it would go on deleting or changing them behind the rewind.
func (r *run) checkJobs(ctx context.Context) error {
	jobs, err := r.db.ListJobs(ctx, client.JobFilter{Unfinished: true, Brief: true})
	for _, j := range jobs {
		overlaps := j.Keyspace == r.Keyspace && r.span.Overlaps(keys.Span{Start: j.Start, End: j.End})
		if overlaps && j.Kind == client.JobOnKeys && j.State == client.JobRunning {
			return invalid(`job %[1]s (%s) is changing these keys: run "locus job cancel %[1]s" or pause it first`, j.ID, j.Work)
		}
	}
	return err
}

// checkMigrations refuses a table with an unfinished migration, which would not return to the rows that it has passed.
func (r *run) checkMigrations(ctx context.Context) error {
	all, err := appclient.Migrations(ctx, r.db, r.Keyspace)
	if errors.Is(err, appclient.ErrNoApp) || errors.As(err, new(*client.DeniedError)) {
		return nil
	}
	for _, m := range all {
		selected := r.Table == "" || r.Table == appfmt.Name(r.Keyspace, m.Table)
		if selected && m.Unfinished() {
			return invalid(`the migration %s would not return to the rows that it has passed: cancel its job in `+
				`"locus job list", rewind, and then deploy the migration under a new name`, m.Name)
		}
	}
	return err
}

// hasTables reports whether a keyspace is protected, or has a stored definition that the user may read.
func (r *run) hasTables(ctx context.Context, k client.KeyspaceInfo) (found bool, err error) {
	switch {
	case k.Protected:
		return true, nil
	case partitioned(k):
		var listed []tables.Listed
		listed, err = tables.PartitionedTables(tableclient.Reader(ctx, r.db), k.Name)
		found = len(listed) > 0
	default:
		_, found, err = tableclient.Reader(ctx, r.db).Get(k.Name+tables.IndexSuffix, definitionKey)
	}
	if errors.As(err, new(*client.KeyspaceNotFoundError)) || errors.As(err, new(*client.DeniedError)) {
		return false, nil
	}
	return found, err
}

// refuseIndexes returns an error if the keyspace has, or had, the indexes of the tables in another one.
func (r *run) refuseIndexes(ctx context.Context, name string) error {
	first, _ := r.db.Keyspace(name).Info(ctx) // it may not exist
	first.Name, first.Protected = name, r.keyspace.Protected
	found, err := r.hasTables(ctx, first)
	if !found && err == nil {
		var definition []byte
		definition, err = r.get(ctx, r.then, r.Keyspace, r.position(definitionKey))
		found = definition != nil
	}
	if found {
		return invalid(`keyspace %q has the indexes of a table, which follow from its records: rewind keyspace %q instead, `+
			`or correct damaged indexes with "locus table repair"`, r.Keyspace, name)
	}
	return err
}

// tableOf returns the name of the table that has a record at a key, if any. It does not select the records of other tables
// than Options.Table, nor the definitions and local index entries in a partition, nor an app's queues and deploys.
func (r *run) tableOf(key []byte) (name string, selected bool) {
	if !r.owners.ofTables {
		return "", true
	}
	if !partitioned(r.keyspace) {
		return r.Keyspace, true
	}
	if bytes.HasPrefix(key, []byte(appfmt.Counters)) {
		return "", r.Table == ""
	}
	head, _, _ := tuple.Cut(key, 2)
	if elements, _ := tuple.Unpack(head); len(elements) == 2 {
		if member, ok := elements[1].(string); ok {
			name = r.Keyspace + ":" + member
		}
	}
	return name, name != "" && (r.Table == "" || r.Table == name)
}

// open reads the present definition of a table, once.
func (r *run) open(ctx context.Context, name string) (t *openTable, err error) {
	if t = r.owners.tables[name]; t != nil {
		return t, nil
	}
	t = &openTable{}
	if t.Table, err = tables.Open(name); err == nil {
		for _, declared := range r.Declared {
			if tables.Of(declared).Name() == name {
				t.Table = tables.Of(declared)
			}
		}
		err = r.patiently(ctx, func() (_ bool, err error) {
			t.check, err = t.RestoreCheck(tableclient.Reader(ctx, r.db))
			return false, tableclient.Explain(t.Table, err)
		})
	}
	switch {
	case errors.Is(err, tables.ErrNotCreated):
		t.refusal = fmt.Errorf("%w: %s does not exist; %s", tables.ErrNotCreated, name, tableclient.IfDropped(name))
	case errors.Is(err, tables.ErrMismatch):
		t.refusal = fmt.Errorf("%w; such a program can rewind it with rewind.Options.Declared", err)
	case errors.Is(err, tables.ErrInvalid):
		t.refusal = err
	case err != nil:
		return nil, err
	}
	r.owners.tables[name] = t
	return t, nil
}

// assignToTable lets a change go through its table, or refuses it.
func (r *run) assignToTable(ctx context.Context, c *change, name string) error {
	t, err := r.open(ctx, name)
	if err != nil {
		return err
	}
	if c.table, c.refusal = t.Table, t.refusal; c.refusal == nil && c.value != nil {
		c.refusal = t.check(c.key, c.value, c.expires)
	}
	return nil
}

// queueKey matches what follows the group in the keys that package queuefmt describes.
var queueKey = regexp.MustCompile(`^(opened|state|in|list/[0-9a-f]{16}|(in|job|dead|timer/[0-9a-f]{16})/[0-9a-f]{32})$`)

// refuseIfQueued refuses a change to a record of a queue. Other programs can have keys of the same form, so the group must
// also have the mark or the state of a queue, on either side.
func (r *run) refuseIfQueued(ctx context.Context, c *change) error {
	if r.keyspace.Group != inventory.QueueGroups {
		return nil
	}
	group := r.layout.Group.Of(c.key)
	if !queueKey.Match(c.key[len(group):]) {
		return nil
	}
	if r.owners.group != string(group) {
		r.owners.group, r.owners.queued = string(group), nil
		for _, key := range [][]byte{queuefmt.Keys(group).Opened(), queuefmt.Keys(group).State()} {
			for _, side := range []Source{r.now, r.then} {
				value, err := r.get(ctx, side, r.Keyspace, r.position(key))
				if err != nil {
					return err
				}
				if name, ok := queuefmt.QueueOf(key, value); ok {
					r.owners.queued = fmt.Errorf(`the queue %q is not rewound, because jobs that are finished or in progress would run `+
						`again; "locus restore REPO --at TIME --as NAME" gives a copy of it`, name)
				}
			}
		}
	}
	c.refusal = r.owners.queued
	return nil
}
