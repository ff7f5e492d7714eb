package client

import (
	"context"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api/locuspb"
)

// RenameOptions are the options of DB.RenameKeyspace.
type RenameOptions struct {
	// Replace is the id of the keyspace that has the new name, as KeyspaceInfo.ID. RenameKeyspace drops it in the same
	// step, so the name is never without a keyspace. This works for "default" too. 0: no keyspace may have the name.
	Replace uint32
}

// RenameKeyspace gives a restored keyspace its name. from begins with "restored-": other keyspaces can't be renamed,
// because programs that use a keyspace would go on to use it under its new name. For the same reason nothing may write
// to from any more.
//
// While a restore fills a keyspace, its name begins with "restoring-". Such a keyspace is incomplete, so it can only be
// renamed to the name that begins with "restored-" instead, and only the restore should do that, when it is complete.
//
// When it returns, every node that is in contact with the placement driver knows the new name, and none of them serves
// a keyspace that was replaced. No other node acknowledges a write to it: while unresponsive nodes have the majority
// of one of its ranges, the call fails, and changes nothing. Programs that use the replaced keyspace
// go on with the one that has its name, and keep their distributed locks (see ReplaceKeyspaces). A failed call can be
// repeated: it succeeds if an earlier one has renamed the keyspace.
//
// If the new name belongs to a keyspace with another id than Replace, the error is *KeyspaceExistsError, and nothing is
// changed. If from does not exist, it is *KeyspaceNotFoundError, and if the placement driver runs on a node of a
// release that can't rename, *InvalidArgumentError. If ctx has no deadline, it takes up to six times Options.Timeout.
//
// Scans, queries, snapshots and stale reads of the renamed keyspace wait until all nodes know its name. Writes and
// linearizable gets do not.
func (db *DB) RenameKeyspace(ctx context.Context, from, to string, o RenameOptions) error {
	_, err := db.ReplaceKeyspaces(ctx, Rename{From: from, To: to, Options: o})
	return err
}

// Replacement says what became of the distributed locks of a keyspace that was replaced.
type Replacement struct {
	// LocksLost is not nil if the locks could not be taken over, for example because their range is unavailable, and says why.
	// They may then be free in the new keyspace, although their holders may not know it until their leases end.
	LocksLost error
}

// Rename has the arguments of one RenameKeyspace.
type Rename struct {
	From, To string
	Options  RenameOptions
}

// ReplaceKeyspaces is RenameKeyspace for up to 1,000 keyspaces, which get their names in one step, so that no
// transaction uses some of the old ones with some of the new ones. A placement driver of an earlier release renames
// them one by one instead.
//
// The locks of package lock belong to running programs and not to the data, so each new keyspace takes over those of the
// keyspace that it replaces, with their holders, waiters and tokens. Operations on the locks wait meanwhile. There is a
// Replacement for each Rename, also after an error.
func (db *DB) ReplaceKeyspaces(ctx context.Context, renames ...Rename) ([]Replacement, error) {
	results := make([]Replacement, len(renames))
	moves := make([]lockMove, len(renames))
	requests := make([]*locuspb.RenameKeyspaceRequest, len(renames))
	for i, r := range renames {
		for _, name := range []string{r.From, r.To} {
			if err := checkName(name); err != nil {
				return results, &badNameError{name: name, why: err}
			}
		}
		requests[i] = &locuspb.RenameKeyspaceRequest{From: r.From, To: r.To, Replace: r.Options.Replace}
		moves[i] = lockMove{db: db, rename: requests[i], atOnce: db.lockRequestsAtOnce(len(renames))}
	}
	ctx, cancel := db.limitedTo(ctx, creation*db.o.Timeout)
	defer cancel()
	err := db.moveLocks(ctx, moves)
	if err == nil {
		err = db.renameAll(ctx, requests)
	}
	var abandoning sync.WaitGroup
	defer abandoning.Wait()
	for i, r := range renames {
		if err != nil {
			abandoning.Go(func() { moves[i].abandon(ctx) })
		}
		db.Keyspace(r.From).layout.Store(nil)
		db.Keyspace(r.To).layout.Store(nil)
		results[i].LocksLost = moves[i].lost
	}
	return results, public(err, nil)
}

func (db *DB) renameAll(ctx context.Context, requests []*locuspb.RenameKeyspaceRequest) error {
	for i, req := range requests {
		req.Together = requests[i+1:]
		if resp, err := db.rename(ctx, req); err != nil || resp.Together {
			return err
		}
	}
	return nil
}

func (db *DB) rename(ctx context.Context, req *locuspb.RenameKeyspaceRequest) (*locuspb.RenameKeyspaceResponse, error) {
	untried := len(db.nodes.order())
	return call(ctx, db, true, func(ctx context.Context, c service) (*locuspb.RenameKeyspaceResponse, error) {
		resp, err := c.RenameKeyspace(ctx, req)
		if status.Code(err) == codes.Unimplemented {
			untried--
			if untried > 0 {
				return nil, &UnavailableError{Reason: "the node runs an earlier release, which can't rename keyspaces"}
			}
			err = &InvalidArgumentError{Reason: "the cluster runs an earlier release, which can't rename keyspaces: upgrade it, and repeat the request"}
		}
		return resp, err
	})
}
