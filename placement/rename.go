package placement

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
)

// RenameKeyspace gives a restored keyspace its name, and calls done when every node that the driver hears from knows of
// it. Only a keyspace whose name begins with keys.RestoredPrefix can get any name: programs keep the id of a name that
// they have looked up, so those that use a keyspace would go on to use it under its new name. A keyspace that a restore
// is filling can only be renamed to keys.RestoredName, which marks it as complete.
//
// If the request has the id of the keyspace that has the new name, that one is dropped in the same write, also if it is
// "default": there is no moment without a keyspace of that name (see rule L50). If the name belongs to another keyspace, the error is
// *api.KeyspaceExistsError. So a restore that was interrupted for long can't drop what another one has put in place.
//
// The renames in req.Together take effect in the same write, or none does (rule O18).
//
// A request can be repeated, also after a change of the driver: the record has the name from before.
func (d *Driver) RenameKeyspace(req *locuspb.RenameKeyspaceRequest, done func(error)) {
	d.step(func(c *core) { c.rename(req, done) })
}

func (d *core) rename(req *locuspb.RenameKeyspaceRequest, done func(error)) {
	all := append([]*locuspb.RenameKeyspaceRequest{req}, req.Together...)
	if err := cmp.Or(d.ready(), validateRenames(all)); err != nil {
		d.effect(func() { done(err) })
		return
	}
	if d.limitsHistory(req.To) {
		d.renameInSteps(all, done)
		return
	}
	d.changeNames(all, done)
}

// changeNames writes the records of renames, and calls done when all nodes know them.
func (d *core) changeNames(all []*locuspb.RenameKeyspaceRequest, done func(error)) {
	renamed, gone := make([]*locuspb.Keyspace, len(all)), make([]*locuspb.Keyspace, len(all))
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, err error) {
			for i, req := range all {
				if renamed[i], gone[i], err = d.prepareRename(req, all); err != nil {
					return nil, err
				}
				if renamed[i] != nil {
					m = append(m, deleteKey(spaceKey(req.From)), putMessage(spaceKey(req.To), renamed[i]))
				}
				if gone[i] != nil {
					m = append(m, putMessage(droppedKey(gone[i].Id), gone[i]))
				}
			}
			return m, nil
		},
		commit: func() {
			for i, req := range all {
				if gone[i] != nil {
					d.commitDrop(gone[i])
				}
				if renamed[i] != nil {
					d.cat.rename(req.From, renamed[i])
					d.cl.version++
				}
			}
			d.awaitFence(lists.Map(all, (*locuspb.RenameKeyspaceRequest).GetReplace), done)
		},
		done: func(err error) {
			if err != nil {
				done(err)
			}
		},
	})
}

// prepareRename decides the records of the renamed keyspace and of the one that it replaces, if any. Both are nil if
// the keyspace has been renamed already.
func (d *core) prepareRename(req *locuspb.RenameKeyspaceRequest, all []*locuspb.RenameKeyspaceRequest) (renamed, gone *locuspb.Keyspace, err error) {
	from, to := d.cat.spaces[req.From], d.cat.spaces[req.To]
	switch {
	case from == nil && to.GetRenamedFrom() == req.From:
		return nil, nil, nil
	case from == nil:
		return nil, nil, &api.KeyspaceNotFoundError{Name: req.From}
	case from.Creating:
		return nil, nil, &api.UnavailableError{Reason: "the keyspace is still being created"}
	case to != nil && to.Id != req.Replace:
		return nil, nil, &api.KeyspaceExistsError{Name: req.To}
	case to != nil:
		gone = d.droppedKeyspace(to)
	}
	if err := cmp.Or(d.checkLockPause(req, to), d.checkRenameProtection(req, all), d.checkReplaceable(to)); err != nil {
		return nil, nil, err
	}
	renamed = proto.CloneOf(from)
	renamed.Name, renamed.RenamedFrom = req.To, req.From
	renamed.Audited = from.Audited || to.GetAudited() // the backup may be older than the audit
	if d.limitsHistory(req.To) {
		renamed.NamedAt = NamePending
	}
	return renamed, gone, d.keepRules(renamed, to, all)
}

func validateRenames(all []*locuspb.RenameKeyspaceRequest) error {
	if len(all) > keys.MaxRenames {
		return &api.LimitError{What: "keyspaces that are renamed together", Limit: keys.MaxRenames, Got: int64(len(all))}
	}
	named := make(map[string]bool)
	for i, req := range all {
		if err := validateRename(req); err != nil {
			return err
		}
		if named[req.From] || named[req.To] || len(all) > 1 && keys.ForRestores(req.To) || i > 0 && len(req.Together) > 0 {
			return invalid("keyspaces that are renamed together must be different ones, and must get different, final names")
		}
		named[req.From], named[req.To] = true, true
	}
	return nil
}

func validateRename(req *locuspb.RenameKeyspaceRequest) error {
	if IsOwn(req.From) {
		return &api.KeyspaceNotFoundError{Name: req.From}
	}
	for _, name := range []string{req.From, req.To} {
		if err := validateName(name); err != nil {
			return err
		}
	}
	switch {
	case strings.HasPrefix(req.From, keys.RestoringPrefix) && req.To == keys.RestoredName(req.From):
		return nil
	case strings.HasPrefix(req.From, keys.RestoringPrefix):
		return invalid("keyspace %q can't be renamed, because it may lack records: a restore is filling it, or was interrupted. If none is running, drop it, and restore again", req.From)
	case !strings.HasPrefix(req.From, keys.RestoredPrefix):
		return invalid("keyspace %q can't be renamed: only a restored one, whose name begins with %q, can be", req.From, keys.RestoredPrefix)
	case keys.ForRestores(req.To):
		return invalid("a keyspace can't be renamed to %q: such names are reserved for restores, and backups leave them out", req.To)
	}
	return nil
}
