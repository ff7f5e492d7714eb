package client

import (
	"context"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
)

// HotKeys lists the keys with the most activity, in descending order. Each node contributes up to 128 keys to each list.
type HotKeys struct {
	Busiest   []HotKey  // by Requests
	Contended []HotKey  // by the sum of Conflicts and Waits
	Silent    []StoreID // stores whose keys are missing, because they did not answer or run an earlier release
}

// HotKey has estimates of the activity on a key per second, averaged over about 10 s.
type HotKey struct {
	Keyspace string
	Key      []byte
	Range    RangeID
	Store    StoreID // the store that saw most of the activity
	// Requests is set in HotKeys.Busiest. A request on several keys counts for the one by which it is routed.
	Requests float64
	// Conflicts, Waits and WaitTime are set in HotKeys.Contended. The waits are those for locks and reservations.
	Conflicts, Waits float64
	WaitTime         time.Duration
}

// HotKeys returns the busiest and the most contended keys of a keyspace or, with an empty name, of all keyspaces.
func (db *DB) HotKeys(ctx context.Context, keyspace string) (HotKeys, error) {
	ctx, cancel := db.limited(ctx)
	defer cancel()
	list, err := db.askKeyspaces(ctx, &locuspb.ListKeyspacesRequest{Name: keyspace})
	if err != nil {
		return HotKeys{}, public(err, nil)
	}
	req, index := &locuspb.HotKeysRequest{}, make(map[ids.KeyspaceID]int)
	for i, k := range list.GetKeyspaces() {
		l := message.Layout(k)
		index[l.ID] = i
		if k.GetName() == keyspace {
			req.Span = api.SpanToProto(l.All())
		}
	}
	if keyspace != "" && req.Span == nil {
		return HotKeys{}, &KeyspaceNotFoundError{Name: keyspace}
	}
	m, err := callNew(ctx, db, "lists of hot keys", rpc(service.HotKeys, req))
	if err != nil {
		return HotKeys{}, public(err, nil)
	}
	named := func(hot []*locuspb.HotKey) (out []HotKey) {
		for _, h := range hot {
			id, _ := keys.KeyspaceOf(h.Key)
			i, ok := index[id]
			if !ok {
				continue // a system key, or one of a dropped keyspace
			}
			k := list.Keyspaces[i]
			out = append(out, HotKey{
				Keyspace: k.GetName(), Key: h.Key[min(len(h.Key), message.Layout(k).HeaderLen()):], Range: RangeID(h.RangeId), Store: StoreID(h.StoreId),
				Requests: h.Requests, Conflicts: h.Conflicts, Waits: h.Waits, WaitTime: time.Duration(h.WaitSeconds * float64(time.Second)),
			})
		}
		return out
	}
	return HotKeys{Busiest: named(m.Busiest), Contended: named(m.Contended), Silent: idsOf[StoreID](m.Silent)}, nil
}
