package jobhost

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// Keyspace has the records of jobs, <id>/head. Users can neither read nor write it, and no user's keyspace can have
// its name.
const Keyspace = "~jobs"

// Records reads and writes the records of jobs.
type Records struct {
	cmap   *clustermap.Map
	system *kvclient.Client
}

func (r Records) Layout() (keys.Layout, error) {
	ks, ok := r.cmap.Keyspace(Keyspace)
	if !ok {
		return keys.Layout{}, &api.UnavailableError{Reason: "the keyspace of jobs is not known here yet"}
	}
	return message.Layout(ks), nil
}

// The records of a job. Only a sink has a state.
const (
	jobHead  = jobcatalog.Head
	jobState = "/state"
)

// nameGuard ends the key of a record that changes whenever a user creates a job with a name. A write can't require that
// the jobs of all other users are absent, so it requires that this record is unchanged. It is deleted with any of the jobs.
const nameGuard = "/guard"

func (r Records) Key(id string) ([]byte, error) {
	l, err := r.Layout()
	if err != nil {
		return nil, err
	}
	return l.Encode([]byte(id + jobHead)), nil
}

// Load implements jobs.Cluster.
func (r Records) Load(ctx context.Context, id string) ([]byte, error) {
	key, err := r.Key(id)
	if err != nil {
		return nil, err
	}
	return r.get(ctx, key)
}

// get returns nil if a key does not exist.
func (r Records) get(ctx context.Context, key []byte) ([]byte, error) {
	resp, err := r.system.Do(ctx, key, &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}})
	if err != nil || !resp.GetGet().GetFound() {
		return nil, err
	}
	return resp.GetGet().Value, nil
}

func (r Records) Job(ctx context.Context, id string) (*locuspb.Job, []byte, error) {
	raw, err := r.Load(ctx, id)
	if err != nil || raw == nil {
		return nil, nil, err
	}
	j := new(locuspb.Job)
	return j, raw, proto.Unmarshal(raw, j)
}

// Replace implements jobs.Cluster. Without an old value the record must not exist; without a new one it is deleted.
func (r Records) Replace(ctx context.Context, id string, old, next []byte) error {
	return r.replaceWith(ctx, id, old, next, &locuspb.WriteRequest{})
}

// hasValue requires that a key has a value or, if that is nil, does not exist.
func hasValue(key, value []byte) *locuspb.Condition {
	if value == nil {
		return &locuspb.Condition{Key: key, Kind: locuspb.Condition_ABSENT}
	}
	return &locuspb.Condition{Key: key, Kind: locuspb.Condition_VALUE, Value: value}
}

// replaceWith is Replace as a part of a write to other records of the same name.
func (r Records) replaceWith(ctx context.Context, id string, old, next []byte, w *locuspb.WriteRequest) error {
	l, err := r.Layout()
	if err != nil {
		return err
	}
	key := l.Encode([]byte(id + jobHead))
	w.Conditions = append(w.Conditions, hasValue(key, old))
	w.Mutations = append(w.Mutations, &locuspb.Mutation{Key: key, Value: next, Delete: next == nil})
	if next == nil {
		for _, other := range []string{id + jobState, jobcatalog.Name(id) + nameGuard} {
			w.Mutations = append(w.Mutations, &locuspb.Mutation{Key: l.Encode([]byte(other)), Delete: true})
		}
	}
	_, err = r.system.Write(ctx, key, w)
	return err
}

// setAside copies a finished job's record to an internal id, because a new job is about to reuse its id. A coordinator
// then deletes the old job's progress (rule R13).
func (r Records) setAside(ctx context.Context, j *locuspb.Job, raw []byte) error {
	if j.Forgotten {
		return nil
	}
	err := r.Replace(ctx, api.JobName(j), nil, raw)
	if errors.As(err, new(*api.ConditionError)) {
		return nil // an earlier attempt has done it
	}
	return err
}

// named reads the jobs that have a name, sorted by id, and the values of their records by id.
func (r Records) named(ctx context.Context, name string) (named []*locuspb.Job, values map[string][]byte, _ error) {
	l, err := r.Layout()
	if err != nil {
		return nil, nil, err
	}
	if values, err = r.scan(ctx, l, l.GroupSpan([]byte(name+jobHead))); err != nil {
		return nil, nil, err
	}
	for _, id := range slices.Sorted(maps.Keys(values)) {
		j := new(locuspb.Job)
		if err := proto.Unmarshal(values[id], j); err != nil {
			return nil, nil, fmt.Errorf("server: the record of job %q: %w", id, err)
		}
		if id == j.Id { // otherwise it was set aside
			named = append(named, j)
		}
	}
	return named, values, nil
}

// scan reads the records of all jobs in a part of their keyspace.
func (r Records) scan(ctx context.Context, l keys.Layout, span keys.Span) (map[string][]byte, error) {
	records, err := r.system.Scan(ctx, span)
	if err != nil {
		return nil, err
	}
	out := make(map[string][]byte)
	for _, rec := range records {
		user, err := l.Decode(rec.Key)
		if err != nil {
			return nil, err
		}
		if id, ok := strings.CutSuffix(string(user), jobHead); ok {
			out[id] = rec.Value
		}
	}
	return out, nil
}
