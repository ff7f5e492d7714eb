package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/locuskv/locus/backup/internal/pending"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// whyNoTasks returns why a keyspace does not get its tasks and messages; empty if it does.
func (s *restorer) whyNoTasks(t *target) string {
	switch {
	case s.o.NoJobs:
		return "--no-jobs (RestoreOptions.NoJobs) was given"
	case s.version < uint32(version.Restores):
		return fmt.Sprintf("restoring them needs cluster version %d: see locus upgrade", version.Restores)
	case t.name != t.Name && !t.app:
		return "a copy under another name must not act on other data"
	}
	return ""
}

// formerIDs returns the ids that the tickets of a keyspace's restored tasks may have.
func (s *restorer) formerIDs(t *target) (former rawclient.FormerIDs) {
	if s.whyNoTasks(t) == "" {
		for range s.index.Records(keyrecord.KindSpan(keyrecord.Task, t.layout().All())) { // restoreTasks reports an error
			former[0] = t.ID
			copy(former[1:], t.Former[:])
			break
		}
	}
	return former
}

// restoreTasks puts the tasks and the undelivered messages into the keyspaces, where they wait for the rename (rule Q7).
func (s *restorer) restoreTasks(ctx context.Context) error {
	if s.manifest.Pending == nil {
		return nil
	}
	cluster, err := readCatalog(ctx, s.db)
	if err != nil {
		return err
	}
	status, err := s.db.Status(ctx)
	if err != nil {
		return err
	}
	named := make(map[string]uint32)
	all := make([]*pending.Keyspace, len(s.manifest.Keyspaces))
	byID := make(map[uint32]*pending.Keyspace)
	for _, k := range cluster.keyspaces {
		named[k.Name] = k.ID
	}
	for i, k := range s.manifest.Keyspaces {
		all[i] = &pending.Keyspace{From: ids.KeyspaceID(k.ID)}
		byID[k.ID] = all[i]
	}
	for _, t := range s.targets {
		byID[t.ID].Selected = true
		if s.whyNoTasks(t) == "" {
			byID[t.ID].To = ids.KeyspaceID(named[t.filling]) // if it was dropped, markComplete fails
		}
		if t.isAppCopy() {
			byID[t.ID].Rename = t.inCopy
		}
	}
	if err := s.checkCancels(byID); err != nil {
		return err
	}
	err = pending.Restore(ctx, s.db, s.index.Records, all, func(function string, version uint32) bool {
		is := func(f client.FunctionInfo) bool { return f.Name == function && f.Version == version }
		return status.ClusterID == s.manifest.Cluster && slices.ContainsFunc(cluster.functions, is) // each cluster has its own numbers
	})
	if err != nil {
		return fmt.Errorf("restoring tasks and messages, which --no-jobs (RestoreOptions.NoJobs) leaves out: %w", err)
	}
	for _, t := range s.targets {
		s.countTasks(t, byID[t.ID])
	}
	return nil
}

// checkCancels refuses to restore a message that names or cancels a task, unless all nodes know such messages. Otherwise
// a canceled call could run.
func (s *restorer) checkCancels(byID map[uint32]*pending.Keyspace) error {
	if s.version >= uint32(version.Cancels) {
		return nil
	}
	for m, err := range pending.Undelivered(s.index.Records, keys.Span{}) {
		if err != nil {
			return err
		}
		id, _ := keys.KeyspaceOf(m.Key)
		if to := byID[uint32(id)]; len(m.Task) > 0 && to != nil && to.To != 0 {
			return fmt.Errorf("the later calls of an app need cluster version %d: see locus upgrade", version.Cancels)
		}
	}
	return nil
}

// countTasks adds what has become of a keyspace's tasks and messages to the result.
func (s *restorer) countTasks(t *target, k *pending.Keyspace) {
	omit := func(kind string, n int64, what string) {
		if n > 0 {
			s.done.Omitted = append(s.done.Omitted, Omission{Kind: kind, Keyspace: t.Name, Reason: fmt.Sprint(n, " ", what)})
		}
	}
	if why := s.whyNoTasks(t); why != "" {
		omit("tasks", k.Tasks, "waiting or dead: "+why)
		omit("messages", k.Messages, "undelivered: "+why)
	} else {
		t.result.Tasks, t.result.Messages = k.Tasks, k.Messages
	}
	omit("messages", k.Unsent, "on their way to keyspaces that are not restored")
	omit("tasks", k.Foreign, "tasks and messages are not the app's own, and a copy must not act on other data")
	omit("versions", k.Unpinned, "of its tasks will run the active version of their function, because the cluster lacks the one that they named")
}
