package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// Partition says in which order a keyspace keeps its keys.
type Partition uint8

// The ways to partition a keyspace.
const (
	// PartitionRange keeps keys in byte order. Scans over any span are in this order.
	PartitionRange = Partition(keys.PartitionRange)
	// PartitionHash distributes groups by their hash over 65,536 buckets, which spreads sequential keys over all
	// ranges. Scans return one bucket after another, and the keys of a bucket in byte order. Only the whole keyspace,
	// or a span inside one group, can be scanned.
	PartitionHash = Partition(keys.PartitionHash)
)

// GroupRule defines the groups of a keyspace by a prefix of their keys. The keys of a group are never split apart, so
// that one Batch or one function call can change them atomically. The zero rule makes each key a group of its own.
// Set either Delimiter and Depth, or Length, or Elements.
type GroupRule struct {
	// With Depth above 0 the group is the prefix up to and including the Depth-th Delimiter. With '/' and 1, the keys
	// "orders/7" and "orders/8" are in the group "orders/". A Delimiter with Depth 0 has no effect.
	Delimiter byte
	Depth     int
	// With Length above 0 the group is the first Length bytes of the key.
	Length int
	// With Elements above 0 the group is the first Elements elements of a key that package tuple has packed. A key with
	// fewer is a group of its own. This needs PartitionRange and cluster version 14.
	Elements int
}

// KeyspaceOptions configure a new keyspace. The zero value is partitioned by range, makes each key a group, and
// begins with one range, which gets three replicas as soon as the cluster has three nodes.
type KeyspaceOptions struct {
	Partition Partition
	Group     GroupRule
	// SplitAt are the keys at which the initial ranges are split. Only with PartitionRange.
	SplitAt [][]byte
	// SplitInto is the initial number of ranges. Only with PartitionHash.
	SplitInto int
	// Replicas is the number of replicas of each range, up to 7. 0 and below stand for 3. A range works while more
	// than half of its replicas do: 3 survive the loss of one node, 5 that of two, and 2, like 1, that of none.
	Replicas int
	// Merge says which ranges merge automatically. 0: the default.
	Merge MergePolicy
	// Quota bounds the bytes of the keyspace; see KeyspaceChange.Quota. 0: no bound.
	Quota uint64
	// Protected lets only tables write to the keyspace; see KeyspaceChange.Protected.
	Protected bool
	// Audited makes the nodes log all access; see KeyspaceChange.Audited.
	Audited bool
	// These are the placement rules; see KeyspaceChange. They need cluster version 19. The keyspace takes no writes
	// until its creation has ended. If the name belongs to a keyspace with other rules, the error is *InvalidArgumentError.
	Regions, Zones         []string
	LeaseRegion, LeaseZone string
	Strict                 bool
}

// KeyspaceInfo describes a keyspace.
type KeyspaceInfo struct {
	Name      string
	ID        uint32
	Partition Partition
	Group     GroupRule
	Replicas  int // 0: 3
	// regions and zones have names that are separated by commas, so that two descriptions can be compared with ==.
	regions, zones string
	Strict         bool   // no replica is made outside Regions and Zones
	LeaseRegion    string // where its leases should be; empty: anywhere
	LeaseZone      string // where its leases should be; empty: anywhere
	Merge          MergePolicy
	Quota          uint64 // in bytes; 0: none
	OverQuota      bool   // writes that add data fail with *DiskFullError
	Protected      bool   // only tables write to it
	Audited        bool   // the nodes log all access to it, and to its indexes
	BeingPlaced    bool   // it is new and empty, and takes no writes until it has moved to where its rules want it
	former         rawclient.FormerIDs
}

// Zones returns the zones in which the keyspace's replicas should be; nil: all. DB.AlterKeyspace sets them.
func (k KeyspaceInfo) Zones() []string { return splitNames(k.zones) }

// Regions returns the regions in which the keyspace's replicas should be; nil: all.
func (k KeyspaceInfo) Regions() []string { return splitNames(k.regions) }

func splitNames(list string) []string {
	if list == "" {
		return nil
	}
	return strings.Split(list, ",")
}

// CreateKeyspace creates a keyspace. It returns when the keyspace's ranges have all replicas that the number of nodes
// allows. If the name is taken, the error is *KeyspaceExistsError. If ctx has no deadline, it takes up to six times
// Options.Timeout.
func (db *DB) CreateKeyspace(ctx context.Context, name string, o KeyspaceOptions) error {
	return raw{db}.CreateKeyspace(ctx, name, o, rawclient.FormerIDs{})
}

// CreateKeyspace is DB.CreateKeyspace for a keyspace that may have former ids.
func (r raw) CreateKeyspace(ctx context.Context, name string, o KeyspaceOptions, former rawclient.FormerIDs) error {
	req := &locuspb.CreateKeyspaceRequest{
		Name: name, Partition: uint32(o.Partition), SplitAt: o.SplitAt, RequestId: rand.Uint64(), QuotaBytes: o.Quota,
		SplitInto: uint32(max(o.SplitInto, 0)), Replicas: uint32(max(o.Replicas, 0)), Merge: uint32(o.Merge), Protected: o.Protected,
		Group: &locuspb.GroupRule{
			Delimiter: uint32(o.Group.Delimiter), Depth: uint32(o.Group.Depth), Length: uint32(o.Group.Length),
			Elements: uint32(o.Group.Elements),
		},
		Regions: o.Regions, Zones: o.Zones, LeaseRegion: o.LeaseRegion, LeaseZone: o.LeaseZone, Strict: o.Strict, Audited: o.Audited,
		FormerIds: slices.DeleteFunc(former[:], func(id uint32) bool { return id == 0 }),
	}
	if k := idempotency.From(ctx); k != nil && k.Request != nil { // the keyspace's record keeps the ID
		req.RequestId = binary.BigEndian.Uint64(idempotency.Sum([]byte(k.Name), k.Request()))
	}
	if err := checkName(name); err != nil {
		return err
	}
	if err := keys.GroupRule(o.Group).Validate(); err != nil {
		return &InvalidArgumentError{Reason: err.Error()}
	}
	ctx, cancel := r.db.limitedTo(ctx, creation*r.db.o.Timeout)
	defer cancel()
	m, err := call(ctx, r.db, false, rpc(service.CreateKeyspace, req))
	withoutRules := !locality.RulesOf(req).IsZero() && locality.RulesOf(m.GetKeyspace()).IsZero()
	if k := keyspaceInfo(m.GetKeyspace()); err == nil && (withoutRules || o.Audited && !k.Audited || o.Protected && !k.Protected || k.Group.Elements != o.Group.Elements) {
		// An earlier release has ignored the fields (rule R3), and a group rule can't be added afterwards.
		_, err = call(ctx, r.db, false, rpc(service.DropKeyspace, &locuspb.DropKeyspaceRequest{Name: name, Id: &k.ID}))
		reason := "protection and groups of tuple elements need cluster version 14: upgrade all nodes, and run locus upgrade finish"
		if o.Audited {
			reason = "audited keyspaces need cluster version 20: upgrade all nodes, and run locus upgrade finish"
		} else if withoutRules {
			reason = "placement rules at creation need cluster version 19: upgrade all nodes, and run locus upgrade finish"
		}
		if err != nil {
			reason += "; drop keyspace " + name + ", which was created without them"
		}
		return &InvalidArgumentError{Reason: reason}
	}
	if err == nil && o.Quota != 0 && m.GetKeyspace().GetQuotaBytes() == 0 {
		return errors.New("locus: the keyspace was created without its quota, because the nodes run an earlier release: upgrade them, and then set it")
	}
	return public(err, nil)
}

// creation is the factor by which creating or dropping a keyspace may take longer than other operations. Creation
// waits until the ranges have their replicas, and dropping until all nodes know of it.
const creation = 6

// DropKeyspace deletes a keyspace with all its data. When it returns, no node that is in contact with the placement
// driver serves the keyspace any more, and the name can be used again. The data is deleted in the background. If there
// is no such keyspace, the error is *KeyspaceNotFoundError, and if it is protected, *InvalidArgumentError. If ctx has no
// deadline, it takes up to six times Options.Timeout.
//
// After an *AmbiguousError the keyspace may have been dropped. Check with Keyspaces before you retry, because the call
// drops whichever keyspace has the name at that time.
//
// Once it has succeeded, no node acknowledges a write to the keyspace. If nodes that are unresponsive, or cannot write
// to their disks, may be the majority of one of its ranges, the error is an *AmbiguousError that names them. The other
// nodes have then dropped the keyspace.
// Operations that are in progress when the drop begins may take effect before it or fail.
func (db *DB) DropKeyspace(ctx context.Context, name string) error {
	if err := checkName(name); err != nil {
		return &badNameError{name: name, why: err}
	}
	ctx, cancel := db.limitedTo(ctx, creation*db.o.Timeout)
	defer cancel()
	named, err := db.askKeyspaces(ctx, &locuspb.ListKeyspacesRequest{Name: name})
	if err != nil {
		return public(err, nil)
	}
	// The request is repeated if a node does not answer. The id keeps it from dropping another keyspace that has got the
	// name since.
	req := &locuspb.DropKeyspaceRequest{Name: name, Id: new(uint32)}
	if len(named.Keyspaces) > 0 {
		*req.Id = named.Keyspaces[0].Id
	}
	_, err = call(ctx, db, false, rpc(service.DropKeyspace, req))
	db.Keyspace(name).layout.Store(nil)
	return public(err, nil)
}

// Keyspaces lists the keyspaces, sorted by name.
func (db *DB) Keyspaces(ctx context.Context) ([]KeyspaceInfo, error) {
	m, err := db.listKeyspaces(ctx)
	if err != nil {
		return nil, public(err, nil)
	}
	var out []KeyspaceInfo
	for _, k := range m.Keyspaces {
		if !k.GetDropped() {
			out = append(out, keyspaceInfo(k))
		}
	}
	return out, nil
}

func (db *DB) listKeyspaces(ctx context.Context) (*locuspb.ListKeyspacesResponse, error) {
	return db.askKeyspaces(ctx, &locuspb.ListKeyspacesRequest{})
}

// askKeyspaces returns all pages of a list of keyspaces.
func (db *DB) askKeyspaces(ctx context.Context, req *locuspb.ListKeyspacesRequest) (*locuspb.ListKeyspacesResponse, error) {
	return message.AllKeyspaces(req, func(req *locuspb.ListKeyspacesRequest) (*locuspb.ListKeyspacesResponse, error) {
		return call(ctx, db, true, rpc(service.ListKeyspaces, req))
	})
}

func keyspaceInfo(k *locuspb.Keyspace) KeyspaceInfo {
	var former rawclient.FormerIDs
	copy(former[:], k.GetFormerIds())
	return KeyspaceInfo{
		Name: k.GetName(), ID: k.GetId(), Partition: Partition(k.GetPartition()), Replicas: int(max(k.GetReplicas(), 0)),
		Quota: k.GetQuotaBytes(), OverQuota: k.GetOverQuota(), BeingPlaced: locality.BeingPlaced(k),
		regions: strings.Join(k.GetRegions(), ","), LeaseRegion: k.GetLeaseRegion(), Strict: k.GetStrict(),
		zones: strings.Join(k.GetZones(), ","), LeaseZone: k.GetLeaseZone(), Merge: cmp.Or(MergePolicy(k.GetMerge()), MergeOff),
		Group: GroupRule(message.Layout(k).Group), Protected: k.GetProtected(), Audited: k.GetAudited(), former: former,
	}
}

// Keyspace is a handle to a named table of records. It is safe for concurrent use. Get it with DB.Keyspace.
type Keyspace struct {
	db   *DB
	name string
	// layout is the cluster's answer to a lookup of the name; nil: not looked up yet, or possibly outdated.
	layout atomic.Pointer[keys.Layout]
}

// Keyspace returns a handle to the keyspace with the given name. It does no I/O. If there is no such keyspace, the
// first operation fails with *KeyspaceNotFoundError. For a name that no keyspace can have, that error wraps an
// *InvalidArgumentError or *LimitError, which says why.
func (db *DB) Keyspace(name string) *Keyspace {
	db.nodes.mu.Lock()
	defer db.nodes.mu.Unlock()
	k := db.nodes.keyspaces[name]
	if k == nil {
		k = &Keyspace{db: db, name: name}
		if len(db.nodes.keyspaces) < maxCachedKeyspaces && checkName(name) == nil {
			db.nodes.keyspaces[name] = k
		}
	}
	return k
}

// maxCachedKeyspaces bounds the handles that a DB keeps. Further handles work, but each looks up its name for itself.
const maxCachedKeyspaces = 10_000

// Name returns the keyspace's name.
func (k *Keyspace) Name() string { return k.name }

// Info asks the cluster for the properties of the keyspace.
func (k *Keyspace) Info(ctx context.Context) (KeyspaceInfo, error) {
	m, err := k.lookup(ctx, nil)
	if err != nil {
		return KeyspaceInfo{}, public(err, k)
	}
	return keyspaceInfo(m), nil
}

// resolve returns the keyspace's layout, and looks it up if it is not cached. Concurrent first callers may each look
// it up; they get the same answer.
func (k *Keyspace) resolve(ctx context.Context) (*keys.Layout, error) {
	return k.resolveAgain(ctx, nil)
}

// resolveAgain is resolve after an operation was refused because the keyspaces with the ids gone were dropped.
func (k *Keyspace) resolveAgain(ctx context.Context, gone []ids.KeyspaceID) (*keys.Layout, error) {
	if l := k.layout.Load(); l != nil && !slices.Contains(gone, l.ID) {
		return l, nil
	}
	m, err := k.lookup(ctx, gone)
	if err != nil {
		return nil, err
	}
	l := message.Layout(m)
	return &l, nil
}

// dropHeardAfter is the time within which nodes hear of a drop or a rename, unless they are cut off.
const dropHeardAfter = 5 * time.Second

// lookup asks a node for the keyspace. An answer with one of the ids gone is from a node that has not heard of the drop
// yet. Another one may know which keyspace has the name, for example after RenameKeyspace. So lookup goes on to
// ask for up to dropHeardAfter.
func (k *Keyspace) lookup(ctx context.Context, gone []ids.KeyspaceID) (*locuspb.Keyspace, error) {
	if err := checkName(k.name); err != nil {
		return nil, &badNameError{name: k.name, why: err}
	}
	began := time.Now()
	m, err := call(ctx, k.db, true, func(ctx context.Context, c service) (*locuspb.LookupKeyspaceResponse, error) {
		m, err := c.LookupKeyspace(ctx, &locuspb.LookupKeyspaceRequest{Name: k.name})
		if slices.Contains(gone, ids.KeyspaceID(m.GetKeyspace().GetId())) && time.Since(began) < k.db.dropHeardAfter {
			err = &UnavailableError{Reason: "the node has not heard yet that the keyspace was dropped"}
		}
		return m, err
	})
	if err != nil {
		return nil, err
	}
	if m.Keyspace == nil || m.Keyspace.Dropped {
		return nil, &KeyspaceNotFoundError{Name: k.name}
	}
	l := message.Layout(m.Keyspace)
	k.layout.Store(&l)
	return m.Keyspace, nil
}

// invalidateLayout removes the layout from the cache after an error that a dropped keyspace would cause, so that the
// next operation looks the name up again.
func (k *Keyspace) invalidateLayout(err error) {
	if errors.As(err, new(*KeyspaceNotFoundError)) || errors.As(err, new(*UnavailableError)) ||
		errors.Is(err, context.DeadlineExceeded) {
		k.layout.Store(nil)
	}
}

// withLayout runs an operation with the keyspace's layout. If the operation did nothing because that keyspace does not
// exist any more, withLayout looks the name up, because another keyspace may have it, and runs the operation again.
//
// Even a fresh answer may be outdated: the node has not heard of a rename yet, or the next one follows at once. So
// withLayout goes on until the name has no keyspace, or only one that was refused before. Each round needs another
// keyspace that was dropped, which bounds them.
func (k *Keyspace) withLayout(ctx context.Context, f func(l *keys.Layout) error) error {
	var gone []ids.KeyspaceID
	for {
		l, err := k.resolveAgain(ctx, gone)
		if err != nil {
			return public(err, k)
		}
		err = f(l)
		if !isKeyspaceNotFound(err) || slices.Contains(gone, l.ID) {
			return err
		}
		gone = append(gone, l.ID)
		k.layout.CompareAndSwap(l, nil)
	}
}

// explainGone returns the error of an operation that was bound to the keyspace with the layout l. If that keyspace is
// gone and another one has its name, the error says so.
func (k *Keyspace) explainGone(ctx context.Context, l *keys.Layout, err error) error {
	if !isKeyspaceNotFound(err) {
		return err
	}
	now, failed := k.resolveAgain(ctx, []ids.KeyspaceID{l.ID})
	return &KeyspaceNotFoundError{Name: k.name, Replaced: failed == nil && now.ID != l.ID}
}

// isKeyspaceNotFound says whether an operation did nothing because the keyspace does not exist. An error that only
// wraps a *KeyspaceNotFoundError does not count: an earlier attempt may have taken effect.
func isKeyspaceNotFound(err error) bool {
	_, ok := err.(*KeyspaceNotFoundError)
	return ok
}

// userKey converts a global key to the user's key. If the layout is not known it returns the global key.
func (k *Keyspace) userKey(global []byte) []byte {
	if k == nil {
		return global
	}
	if l := k.layout.Load(); l != nil {
		if user, err := l.Decode(global); err == nil {
			return user
		}
	}
	return global
}

// in converts a span to global keys.
func (s Span) in(l *keys.Layout) (keys.Span, error) {
	for _, b := range [][]byte{s.start, s.end, s.prefix, s.after, s.before} {
		if err := checkBound(b); err != nil {
			return keys.Span{}, err
		}
	}
	out, err := s.whole(l)
	if err != nil || out.Empty() {
		return out, err
	}
	if s.after != nil {
		out = out.Intersect(keys.Span{Start: keys.Next(l.Encode(s.after))})
	}
	if s.before != nil {
		out = out.Intersect(keys.Span{End: l.Encode(s.before)})
	}
	return out, nil
}

// whole converts a span without the limits of After and Before.
func (s Span) whole(l *keys.Layout) (keys.Span, error) {
	switch {
	case s.part != nil:
		return s.part.in(l)
	case s.start == nil && s.end == nil && s.prefix == nil:
		return l.All(), nil
	case len(s.start) > 0 && bytes.Equal(s.end, keys.Next(s.start)): // one key is inside one group, whatever the rule is
		return keys.Span{Start: l.Encode(s.start), End: keys.Next(l.Encode(s.start))}, nil
	case l.Partition == keys.PartitionHash:
		return s.inGroup(l)
	case s.prefix != nil:
		return keys.PrefixSpan(l.Encode(s.prefix)), nil
	}
	return l.Span(s.start, s.end), nil
}

// inGroup converts a span of a hash-partitioned keyspace, where keys are ordered only inside a group.
func (s Span) inGroup(l *keys.Layout) (keys.Span, error) {
	name := s.prefix
	if name == nil {
		name = s.start
	}
	group := l.Group.Of(name)
	out := keys.PrefixSpan(l.Encode(name))
	inside := l.Group.OneGroup(name)
	if s.prefix == nil {
		end := keys.PrefixEnd(group)
		inside = inside && s.end != nil && (bytes.HasPrefix(s.end, group) || bytes.Equal(s.end, end))
		out = keys.Span{Start: l.Encode(s.start), End: append(l.Encode(group)[:len(l.Encode(nil))], s.end...)}
	}
	if !inside {
		return keys.Span{}, &InvalidArgumentError{
			Reason: "a hash-partitioned keyspace has no order between groups: scan all of it, or inside one group",
		}
	}
	return out, nil
}

// checkName returns an error for a name that no keyspace can have.
func checkName(name string) error {
	err := keys.CheckName(name)
	if long := (*keys.LimitError)(nil); errors.As(err, &long) {
		return &LimitError{What: long.What, Limit: long.Limit, Got: long.Got}
	}
	if err != nil {
		return &InvalidArgumentError{Reason: err.Error()}
	}
	return nil
}

// checkKey returns an error for a key that no record can have.
func checkKey(key []byte) error {
	if len(key) == 0 {
		return &InvalidArgumentError{Reason: "the key is empty"}
	}
	return checkBound(key)
}

// checkBound returns an error for a bound of a span that is longer than any key.
func checkBound(key []byte) error {
	if len(key) > keys.MaxKeyLen {
		return &LimitError{What: "key length", Limit: keys.MaxKeyLen, Got: int64(len(key))}
	}
	return nil
}

// checkRecord returns an error for a key or value that no record can have.
func checkRecord(key, value []byte) error { return cmp.Or(checkKey(key), checkValue(value)) }

func checkValue(value []byte) error {
	if len(value) > keys.MaxValueLen {
		return &LimitError{What: "value length", Limit: keys.MaxValueLen, Got: int64(len(value))}
	}
	return nil
}
