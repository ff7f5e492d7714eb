package placement

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/placement/internal/holdtable"
)

// The records of the driver, as keys of the system keyspace. That has other records, too: those of functions begin with
// "fn/".
//
//	id/office        number of the newest driver term
//	id/range         all range ids below this one are reserved (in batches; ids left over at the end of a term are lost)
//	id/store         the next store id
//	id/keyspace      the next keyspace id
//	store/<id>       NodeInfo of the node to which the store id belongs for ever
//	keyspace/<name>  Keyspace
//	leave/<id>       Leave of a store that is being decommissioned, or has left
//	dropped/<id>     Keyspace whose name is free and whose data is being deleted
//	freed/<name>     when a keyspace with this name was last dropped
//	hold/<id>        Hold, its id in hexadecimal
//	conf/version     ClusterVersion; absent at version 1
//	conf/retention   the retention window in milliseconds; absent until it is set
//	conf/repair      Repairs; absent until a damaged replica is found
//	conf/rules       Keyspace with the placement rules of the cluster's own ranges; absent until they are set
//	conf/erasure     Erasure; absent until one is requested or scheduled
//
// Numbers in values are 8 bytes, big endian.
const (
	prefixID       = "id/"
	prefixStore    = "store/"
	prefixKeyspace = "keyspace/"
	prefixLeave    = "leave/"
	prefixDropped  = "dropped/"
	prefixFreed    = "freed/"
	prefixHold     = "hold/"
	prefixConf     = "conf/"

	keyDriverTerm   = prefixID + "office"
	keyNextRange    = prefixID + "range"
	keyNextStore    = prefixID + "store"
	keyNextKeyspace = prefixID + "keyspace"
	keyVersion      = prefixConf + "version"
	keyRetention    = prefixConf + "retention"
	keyRepair       = prefixConf + "repair"
	keyRules        = prefixConf + "rules"
	keyErasure      = prefixConf + "erasure"
)

// loadedSpans have the records that a driver loads when it begins its term. Neighbours share a request.
var loadedSpans = []keys.Span{
	recordSpan(prefixID), recordSpan(prefixStore), {Start: recordSpan(prefixKeyspace).Start, End: recordSpan(prefixLeave).End},
	{Start: recordSpan(prefixConf).Start, End: recordSpan(prefixDropped).End},
	{Start: recordSpan(prefixFreed).Start, End: recordSpan(prefixHold).End},
}

var systemLayout = keys.Layout{ID: 0}

func recordKey(user string) []byte { return systemLayout.Encode([]byte(user)) }

func recordSpan(prefix string) keys.Span { return keys.PrefixSpan(recordKey(prefix)) }

func storeKey(id uint64) []byte   { return recordKey(prefixStore + strconv.FormatUint(id, 10)) }
func spaceKey(name string) []byte { return recordKey(prefixKeyspace + name) }
func leaveKey(id ids.StoreID) []byte {
	return recordKey(prefixLeave + strconv.FormatUint(uint64(id), 10))
}
func droppedKey(id uint32) []byte {
	return recordKey(prefixDropped + strconv.FormatUint(uint64(id), 10))
}

func putNumber(key string, n uint64) *locuspb.Mutation {
	return &locuspb.Mutation{Key: recordKey(key), Value: number(n)}
}

func number(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func parseNumber(v []byte) (uint64, error) {
	if len(v) != 8 {
		return 0, fmt.Errorf("a number of %d bytes instead of 8", len(v))
	}
	return binary.BigEndian.Uint64(v), nil
}

func putMessage(key []byte, m proto.Message) *locuspb.Mutation {
	v, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		// Invariant: names are validated as ASCII and all else is numbers and bytes.
		panic(fmt.Sprintf("placement: a record can't be encoded: %v", err))
	}
	return &locuspb.Mutation{Key: key, Value: v}
}

func deleteKey(key []byte) *locuspb.Mutation { return &locuspb.Mutation{Key: key, Delete: true} }

// catalog is the state of the records in memory.
type catalog struct {
	driverTerm, nextRange, nextStore, nextKeyspace uint64

	stores  map[ids.StoreID]*locuspb.NodeInfo
	byNode  map[string]ids.StoreID
	spaces  map[string]*locuspb.Keyspace
	byID    map[ids.KeyspaceID]*locuspb.Keyspace // without the dropped ones
	dropped map[ids.KeyspaceID]*locuspb.Keyspace
	freed   map[string]hlc.Timestamp // by name
	holds   *holdtable.Table
	created share.Ledger // of createdRanges
	leaves  map[ids.StoreID]*locuspb.Leave
	repairs []*locuspb.Repair
	version clusterVersion

	retentionMs uint64            // 0: it was never set
	systemRules *locuspb.Keyspace // nil: they were never set
	erasure     *locuspb.Erasure  // nil: there was none; responses share it, so it is never modified

	live       ordered.Map[ids.KeyspaceID, struct{}] // the keys of byID
	own        map[ids.KeyspaceID]bool               // those that belong to the cluster itself
	unfinished map[ids.KeyspaceID]*locuspb.Keyspace  // those that are being created or renamed
	changed    []ids.KeyspaceID                      // since the last recount

	// log has the changes of keyspaces for the nodes (pages.go). A node that has read no further than logBegins needs all.
	log       changeLog[ids.KeyspaceID]
	logBegins uint64
}

func newCatalog() catalog {
	return catalog{
		stores: map[ids.StoreID]*locuspb.NodeInfo{}, byNode: map[string]ids.StoreID{},
		spaces: map[string]*locuspb.Keyspace{}, byID: map[ids.KeyspaceID]*locuspb.Keyspace{},
		dropped: map[ids.KeyspaceID]*locuspb.Keyspace{}, freed: map[string]hlc.Timestamp{},
		holds: holdtable.New(), leaves: map[ids.StoreID]*locuspb.Leave{},
		version: clusterVersion{at: version.First}, created: share.Ledger{Limit: createdRanges},
		own: map[ids.KeyspaceID]bool{}, unfinished: map[ids.KeyspaceID]*locuspb.Keyspace{},
	}
}

// read parses one record into the catalog. A record that can't be parsed is an error, because without it the driver
// could allocate an id twice.
func (c *catalog) read(rec Record) error {
	user, err := systemLayout.Decode(rec.Key)
	if err == nil {
		err = c.parse(string(user), rec.Value)
	}
	if err != nil {
		return fmt.Errorf("placement: record %q can't be read: %w", rec.Key, err)
	}
	return nil
}

func (c *catalog) parse(user string, v []byte) error {
	switch {
	case strings.HasPrefix(user, prefixID), user == keyRetention:
		return c.parseCounter(user, v)
	case strings.HasPrefix(user, prefixStore):
		var info locuspb.NodeInfo
		if err := proto.Unmarshal(v, &info); err != nil {
			return err
		}
		c.putStore(&info)
	case strings.HasPrefix(user, prefixKeyspace), strings.HasPrefix(user, prefixDropped):
		var ks locuspb.Keyspace
		if err := proto.Unmarshal(v, &ks); err != nil {
			return err
		}
		if ks.Dropped {
			c.dropped[ids.KeyspaceID(ks.Id)] = &ks
			c.log.note(ids.KeyspaceID(ks.Id))
		} else {
			c.putSpace(&ks)
		}
	case strings.HasPrefix(user, prefixFreed):
		at, err := parseNumber(v)
		c.freed[user[len(prefixFreed):]] = hlc.Timestamp(at)
		return err
	case strings.HasPrefix(user, prefixHold):
		var h locuspb.Hold
		if err := proto.Unmarshal(v, &h); err != nil {
			return err
		}
		c.holds.Put(&h)
	case strings.HasPrefix(user, prefixLeave):
		var l locuspb.Leave
		if err := proto.Unmarshal(v, &l); err != nil {
			return err
		}
		c.leaves[ids.StoreID(l.StoreId)] = &l
	case user == keyRepair:
		var m locuspb.Repairs
		if err := proto.Unmarshal(v, &m); err != nil {
			return err
		}
		c.repairs = m.Repairs
	case user == keyErasure:
		c.erasure = &locuspb.Erasure{}
		return proto.Unmarshal(v, c.erasure)
	case user == keyRules:
		c.systemRules = &locuspb.Keyspace{}
		return proto.Unmarshal(v, c.systemRules)
	case user == keyVersion:
		var m locuspb.ClusterVersion
		if err := proto.Unmarshal(v, &m); err != nil {
			return err
		}
		c.version = clusterVersionOf(&m)
	}
	return nil
}

func (c *catalog) parseCounter(user string, v []byte) error {
	n, err := parseNumber(v)
	if err != nil {
		return err
	}
	switch user {
	case keyDriverTerm:
		c.driverTerm = n
	case keyNextRange:
		c.nextRange = n
	case keyNextStore:
		c.nextStore = n
	case keyNextKeyspace:
		c.nextKeyspace = n
	case keyRetention:
		c.retentionMs = n
	}
	return nil
}

func (c *catalog) putStore(info *locuspb.NodeInfo) {
	c.stores[ids.StoreID(info.StoreId)] = info
	c.byNode[info.NodeId] = ids.StoreID(info.StoreId)
}

func (c *catalog) putSpace(ks *locuspb.Keyspace) {
	id := ids.KeyspaceID(ks.Id)
	c.recount(c.byID[id], ks)
	c.spaces[ks.Name] = ks
	c.byID[id] = ks
	c.changed = append(c.changed, id)
	ordered.AsMap(&c.live).Set(id, struct{}{})
	c.log.note(id)
	if IsOwn(ks.Name) {
		c.own[id] = true
	}
	delete(c.unfinished, id)
	if ks.Creating || ks.NamedAt == NamePending {
		c.unfinished[id] = ks
	}
}

// putAltered is putSpace for a record that may be that of the system's rules.
func (c *catalog) putAltered(ks *locuspb.Keyspace) {
	if ks.Name != locality.System {
		c.putSpace(ks)
		return
	}
	c.systemRules, c.changed = ks, slices.AppendSeq(append(c.changed, systemLayout.ID), maps.Keys(c.own))
}

func (c *catalog) rename(from string, renamed *locuspb.Keyspace) {
	delete(c.spaces, from)
	c.putSpace(renamed)
}

func (c *catalog) drop(ks *locuspb.Keyspace) {
	id := ids.KeyspaceID(ks.Id)
	c.recount(c.byID[id], nil)
	delete(c.spaces, ks.Name)
	delete(c.byID, id)
	delete(c.unfinished, id)
	ordered.AsMap(&c.live).Delete(id)
	c.log.note(id)
	c.dropped[id], c.changed = ks, append(c.changed, id)
}

// in returns up to n of the keyspaces that overlap a span.
func (c *catalog) in(span keys.Span, n int) (out []*locuspb.Keyspace) {
	first, _ := keys.KeyspaceOf(span.Start)
	ordered.AsMap(&c.live).Ascend(first, func(id ids.KeyspaceID, _ struct{}) bool {
		if len(out) == n || !span.Overlaps(keys.KeyspaceSpan(id)) {
			return false
		}
		out = append(out, c.byID[id])
		return true
	})
	return out
}

func equalKey(a, b []byte) bool { return bytes.Equal(a, b) }
