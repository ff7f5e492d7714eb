package placement

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
)

// CreateKeyspace records a keyspace and calls done when its first ranges exist and have min(wanted, live stores) voters
// each. If this driver's term ends first, the next driver continues the creation. A request with an id can be
// retried at any time, because the record has that id. Other requests for the name get *api.KeyspaceExistsError. If
// they have the same definition, they first wait until the keyspace is ready, so that their callers can use it.
//
// If the request or the record has no id, a retry can't be told from another request. It succeeds if the keyspace is
// still being created with the same definition.
func (d *Driver) CreateKeyspace(req *locuspb.CreateKeyspaceRequest, done func(*locuspb.Keyspace, error)) {
	d.step(func(c *core) { c.create(req, done) })
}

// DropKeyspace frees the name at once, and calls done when every node that the driver hears from knows of the drop.
// From then on none of them serves the keyspace or resolves the name to its id, and no other node acknowledges a write
// to it (rule L50). The data is deleted in steps. If this driver's term ends first, the next driver continues. The error
// for an unknown name is *api.KeyspaceNotFoundError.
//
// A request with an id can be repeated: it drops only the keyspace with this id, and succeeds if that has been dropped
// already. Another one may have got the name since, for example from a restore. A repeated request without an id waits
// for the same drop only while nodes are still being told of it.
func (d *Driver) DropKeyspace(req *locuspb.DropKeyspaceRequest, done func(error)) {
	d.step(func(c *core) { c.drop(req, done) })
}

// ListKeyspaces lists the keyspaces by name. Those whose Creating is set are not ready yet.
func (d *Driver) ListKeyspaces() (list *locuspb.ListKeyspacesResponse, err error) {
	d.step(func(c *core) {
		if err = c.ready(); err == nil {
			list = &locuspb.ListKeyspacesResponse{Keyspaces: c.keyspaces(false), NextId: uint32(c.cat.nextKeyspace)}
		}
	})
	return list, err
}

// LookupKeyspace finds a keyspace by name, also one that is still being created: its keys can be written as soon as its
// ranges can be reached, unless it has placement rules (rule L45).
func (d *Driver) LookupKeyspace(name string) (ks *locuspb.Keyspace, err error) {
	d.step(func(c *core) {
		if err = c.ready(); err != nil {
			return
		}
		if ks = c.cat.spaces[name]; ks == nil {
			err = &api.KeyspaceNotFoundError{Name: name}
		}
	})
	return ks, err
}

func (d *core) create(req *locuspb.CreateKeyspaceRequest, done func(*locuspb.Keyspace, error)) {
	err := cmp.Or(d.ready(), validateCreate(req), d.checkMergePolicy(req.Merge), d.checkQuota(req.QuotaBytes))
	if err == nil && (req.Protected || req.Group.GetElements() > 0) {
		err = d.needVersion(version.Applications)
	}
	if err == nil && req.Audited {
		err = d.needVersion(version.Erasure)
	}
	if err != nil {
		d.effect(func() { done(nil, err) })
		return
	}
	d.createChecked(req, done)
}

// createChecked records a keyspace whose definition was checked.
func (d *core) createChecked(req *locuspb.CreateKeyspaceRequest, done func(*locuspb.Keyspace, error)) {
	var ks *locuspb.Keyspace
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, err error) {
			ks, m, err = d.prepareCreate(req)
			return m, err
		},
		commit: func() {
			if !ks.Creating {
				d.effect(func() { done(ks, nil) })
				return
			}
			d.await(ks, func(ready *locuspb.Keyspace, err error) {
				if err == nil && req.RequestId != 0 && ks.CreatedBy != 0 && ks.CreatedBy != req.RequestId {
					ready, err = nil, &api.KeyspaceExistsError{Name: req.Name}
				}
				done(ready, err)
			})
		},
		done: func(err error) {
			if err != nil {
				done(nil, err)
			}
		},
	})
}

// prepareCreate decides the record of a new keyspace. It returns no mutations if the keyspace is recorded already.
func (d *core) prepareCreate(req *locuspb.CreateKeyspaceRequest) (*locuspb.Keyspace, []*locuspb.Mutation, error) {
	if old := d.cat.spaces[req.Name]; old != nil {
		same := newKeyspace(req, old.Id)
		d.inheritRules(same)
		same.Merge = initialMerge(req.Merge, d.cat.version.at)
		same.CreatedBy = old.CreatedBy
		same.NamedAt = old.NamedAt
		same.Creator = old.Creator
		same.InitialRanges = old.InitialRanges
		if req.RequestId != 0 && req.RequestId == old.CreatedBy || old.Creating && proto.Equal(old, same) {
			return old, nil, nil
		}
		// Callers that accept an existing keyspace must not take it for one with their rules.
		if !locality.RulesOf(req).IsZero() && !locality.RulesOf(same).Equal(locality.RulesOf(old)) {
			return nil, nil, invalid("keyspace %s exists with other placement rules: change them with locus keyspace alter", req.Name)
		}
		return nil, nil, &api.KeyspaceExistsError{Name: req.Name}
	}
	if d.cat.nextKeyspace >= math.MaxUint32 {
		return nil, nil, &api.LimitError{What: "number of keyspaces", Limit: math.MaxUint32 - 1, Got: math.MaxUint32}
	}
	ks := newKeyspace(req, uint32(d.cat.nextKeyspace))
	// Inherited preferences are not checked, so that tables can be created while a zone is lost.
	d.inheritRules(ks)
	if ks.Strict || !locality.RulesOf(req).IsZero() {
		if err := cmp.Or(d.checkRules(nil, ks), checkBinding(ks, d.cat.spaces[keys.Partner(ks.Name)])); err != nil {
			return nil, nil, err
		}
	}
	ks.Merge = initialMerge(req.Merge, d.cat.version.at)
	if d.cat.version.at >= version.Expiry { // an older driver would take the id for a part of the definition
		ks.CreatedBy = req.RequestId
	}
	err := d.admitCreator(ks, req.Creator)
	if err != nil {
		return nil, nil, err
	}
	if ks.NamedAt, err = d.namedAtOfNew(ks.Name); err != nil {
		return nil, nil, err
	}
	d.noteFounders(ids.KeyspaceID(ks.Id), d.o.Now())
	return ks, []*locuspb.Mutation{
		putNumber(keyNextKeyspace, uint64(ks.Id)+1),
		putMessage(spaceKey(ks.Name), ks),
	}, nil
}

// newKeyspace is the record of a keyspace that is to be created.
func newKeyspace(req *locuspb.CreateKeyspaceRequest, id uint32) *locuspb.Keyspace {
	ks := &locuspb.Keyspace{
		Name: req.Name, Id: id, Partition: req.Partition, Replicas: req.Replicas, QuotaBytes: req.QuotaBytes, Creating: true,
		Protected: req.Protected, Audited: req.Audited,
	}
	locality.RulesOf(req).Apply(ks)
	if g := req.Group; g.GetDepth() > 0 || g.GetLength() > 0 || g.GetElements() > 0 {
		ks.Group = proto.CloneOf(g)
	}
	if keys.ForRestores(req.Name) { // only an administrator can give it another name, and so redirect tickets to it
		ks.FormerIds = slices.Clone(req.FormerIds[:min(len(req.FormerIds), keys.MaxFormerIDs)])
	}
	ks.SplitAt = splitPoints(message.Layout(ks), req)
	return ks
}

// splitPoints are the global keys inside the keyspace at which its first ranges are to begin. None of them separates
// the keys of a group.
func splitPoints(l keys.Layout, req *locuspb.CreateKeyspaceRequest) [][]byte {
	var out [][]byte
	if l.Partition == keys.PartitionHash {
		n := uint64(req.SplitInto)
		for i := uint64(1); i < n; i++ {
			out = append(out, binary.BigEndian.AppendUint16(keys.KeyspacePrefix(l.ID), uint16(i<<16/n)))
		}
		return out
	}
	for _, user := range req.SplitAt {
		out = append(out, bytes.Clone(l.SplitKey(l.Encode(user))))
	}
	slices.SortFunc(out, bytes.Compare)
	return slices.CompactFunc(out, bytes.Equal)
}

func validateCreate(req *locuspb.CreateKeyspaceRequest) error {
	if err := validateName(req.Name); err != nil {
		return err
	}
	g := req.GetGroup()
	if g.GetDelimiter() > math.MaxUint8 || g.GetDepth() > keys.MaxKeyLen || g.GetLength() > keys.MaxKeyLen {
		return invalid("a group rule's delimiter must be one byte, and its depth and length at most %d", keys.MaxKeyLen)
	}
	if err := message.Layout(&locuspb.Keyspace{Group: g}).Group.Validate(); err != nil {
		return invalid("%v", err)
	}
	if req.Replicas > maxReplicas {
		return &api.LimitError{What: "number of replicas", Limit: maxReplicas, Got: int64(req.Replicas)}
	}
	switch keys.Partition(req.Partition) {
	case keys.PartitionRange:
		return validateSplitAt(req)
	case keys.PartitionHash:
		if g.GetElements() > 0 { // clients of earlier releases would hash whole keys, and look for records in the wrong buckets
			return invalid("groups of tuple elements need a range-partitioned keyspace")
		}
		if len(req.SplitAt) > 0 {
			return invalid("a hash-partitioned keyspace is split into a number of ranges, not at keys")
		}
		if req.SplitInto > maxSplits {
			return &api.LimitError{What: "number of initial ranges", Limit: maxSplits, Got: int64(req.SplitInto)}
		}
		return nil
	}
	return invalid("partition %d is neither range (0) nor hash (1)", req.Partition)
}

func validateSplitAt(req *locuspb.CreateKeyspaceRequest) error {
	if req.SplitInto > 1 {
		return &api.InvalidArgumentError{Reason: "a range-partitioned keyspace is split at keys, not into a number of ranges"}
	}
	if len(req.SplitAt) >= maxSplits {
		return &api.LimitError{What: "number of initial ranges", Limit: maxSplits, Got: int64(len(req.SplitAt)) + 1}
	}
	for _, k := range req.SplitAt {
		if len(k) == 0 {
			return &api.InvalidArgumentError{Reason: "a keyspace can't be split at the empty key: it begins there"}
		}
		if len(k) > keys.MaxKeyLen {
			return &api.LimitError{What: "length of a split key", Limit: keys.MaxKeyLen, Got: int64(len(k))}
		}
	}
	return nil
}

func validateName(name string) error {
	err := keys.CheckName(name)
	if long := (*keys.LimitError)(nil); err == nil || errors.As(err, &long) {
		return api.FromProto(api.ToProto(err))
	}
	return &api.InvalidArgumentError{Reason: err.Error()}
}

func (d *core) drop(req *locuspb.DropKeyspaceRequest, done func(error)) {
	err := d.ready()
	if err == nil && IsOwn(req.Name) {
		err = &api.KeyspaceNotFoundError{Name: req.Name}
	}
	if err == nil && req.Name == defaultKeyspace {
		err = &api.InvalidArgumentError{Reason: "keyspace \"default\" always exists and can't be dropped"}
	}
	if err != nil {
		d.effect(func() { done(err) })
		return
	}
	var gone *locuspb.Keyspace
	var free func()
	var id uint32
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, err error) {
			if gone, err = d.prepareDrop(req); gone != nil {
				m, free = d.prepareFree(gone.Name)
				m = append(m, deleteKey(spaceKey(gone.Name)), putMessage(droppedKey(gone.Id), gone))
			}
			id = cmp.Or(gone.GetId(), req.GetId())
			if p := d.propagationOf(req.Name); id == 0 && p != nil {
				id = p.keyspace // the request joins a drop that is under way, and needs the same fence
			}
			return m, err
		},
		commit: func() {
			if gone != nil {
				free()
				d.commitDrop(gone)
			}
			d.awaitFence([]uint32{id}, done)
		},
		done: func(err error) {
			if err != nil {
				done(err)
			}
		},
	})
}

// prepareDrop decides the record of the keyspace that a request drops. It is nil if the keyspace has been dropped already.
func (d *core) prepareDrop(req *locuspb.DropKeyspaceRequest) (*locuspb.Keyspace, error) {
	ks := d.cat.spaces[req.Name]
	if ks != nil && (req.Id == nil || *req.Id == ks.Id) {
		if err := checkDropProtection(ks); err != nil {
			return nil, err
		}
		return d.droppedKeyspace(ks), nil
	}
	id := req.GetId()
	dropped := id != 0 && uint64(id) < d.cat.nextKeyspace && d.cat.byID[ids.KeyspaceID(id)] == nil
	if dropped || id == 0 && d.propagationOf(req.Name) != nil {
		return nil, nil
	}
	return nil, &api.KeyspaceNotFoundError{Name: req.Name}
}

// droppedKeyspace is the record of a keyspace that has been dropped.
func (d *core) droppedKeyspace(ks *locuspb.Keyspace) *locuspb.Keyspace {
	gone := proto.CloneOf(ks)
	gone.Dropped = true
	gone.Creating = false
	gone.SplitAt = nil
	if d.backedUpTo() != dropPending && !keys.ForRestores(ks.Name) {
		gone.DroppedAt = dropPending
	}
	return gone
}

// commitDrop applies a drop to the state in memory, and ends the creation of the keyspace if that was under way.
func (d *core) commitDrop(ks *locuspb.Keyspace) {
	id := ids.KeyspaceID(ks.Id)
	d.cat.drop(ks)
	d.cl.version++
	d.beginGC(ks, d.o.Now())
	if b := d.creations[id]; b != nil {
		delete(d.creations, id)
		b.answer(d, nil, &api.KeyspaceNotFoundError{Name: ks.Name})
	}
}
