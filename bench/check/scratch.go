package check

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
)

// scratch is the prefix of all names that a run uses in an existing cluster, such as "check-1a2b3c4d". It is empty if
// the check has started the cluster itself.
type scratch string

// name returns the name that a keyspace, table or app of the workloads has in the cluster: "check-queue" becomes
// "check-1a2b3c4d-queue". A name that is translated already stays as it is.
func (s scratch) name(n string) string {
	if strings.HasPrefix(n, string(s)) {
		return n
	}
	return string(s) + strings.TrimPrefix(n, keyspace)
}

// scratchName finds the scratch in the name of a keyspace.
var scratchName = regexp.MustCompile(`^(check-[0-9a-f]{8})(-|$)`)

// scratchOf returns the scratch to which a keyspace belongs, or "".
func scratchOf(keyspace string) string {
	if m := scratchName.FindStringSubmatch(keyspace); m != nil {
		return m[1]
	}
	return ""
}

// scratches returns the names of the runs that have data in a cluster.
func scratches(ctx context.Context, db *client.DB) (names []string, _ error) {
	all, err := db.Keyspaces(ctx)
	for _, k := range all {
		if name := scratchOf(k.Name); name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, err
}

// removalPatience is how long Remove retries after errors. It outlasts an election, and the lease of an interrupted
// deploy.
const removalPatience = 30 * time.Second

// Remove drops the apps and keyspaces of a run on an existing cluster, whose Summary.Scratch is name. It returns the
// number of keyspaces that it found.
func Remove(ctx context.Context, db *client.DB, name string) (found int, err error) {
	if name == "" || scratchOf(name) != name {
		return 0, fmt.Errorf("%q is not the name of a check, such as check-1a2b3c4d", name)
	}

	// An interrupted run may still have the creation of a keyspace under way, so the last pass must find nothing.
	for {
		var n int
		// A missing permission is not retried. If Poll gives up, err has the error of the last attempt.
		_ = Poll(ctx, removalPatience, func() (bool, error) {
			n, err = dropScratch(ctx, db, name)
			return err == nil || errors.Is(err, client.ErrPermission), err
		})
		if err != nil {
			return found, fmt.Errorf("removing %s: %w", name, err)
		}
		if n == 0 {
			return found, nil
		}
		found = max(found, n)
	}
}

// dropScratch lists the keyspaces of a run, and drops them.
func dropScratch(ctx context.Context, db *client.DB, name string) (found int, _ error) {
	all, err := db.Keyspaces(ctx)
	if err != nil {
		return 0, err
	}
	all = slices.DeleteFunc(all, func(k client.KeyspaceInfo) bool { return scratchOf(k.Name) != name })

	// Apps are dropped first, with their functions and triggers.
	for _, k := range all {
		if _, err = appclient.Read(ctx, db, k.Name); err == nil {
			err = appclient.Drop(ctx, db, k.Name)
		}
		if err != nil && !errors.Is(err, appclient.ErrNoApp) {
			return len(all), err
		}
	}

	// Dropping an app cancels its triggers, but their jobs remain.
	jobs, err := db.ListJobs(ctx, client.JobFilter{Brief: true})
	if err != nil {
		return len(all), err
	}
	for _, j := range jobs {
		if scratchOf(j.ID) == name {
			if err := db.Job(j.ID).Delete(ctx); err != nil {
				return len(all), err
			}
		}
	}

	for _, k := range all {
		if err := dropKeyspace(ctx, db, k); err != nil && !errors.As(err, new(*client.KeyspaceNotFoundError)) {
			return len(all), err
		}
	}
	return len(all), nil
}

func dropKeyspace(ctx context.Context, db *client.DB, k client.KeyspaceInfo) error {
	if k.Protected {
		if err := db.AlterKeyspace(ctx, k.Name, client.KeyspaceChange{Protected: new(false)}); err != nil {
			return err
		}
	}
	return db.DropKeyspace(ctx, k.Name)
}
