package inspect

import (
	"context"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/internal/ranges/load"
)

// hotKeysWait bounds how long a node that does not answer delays the list of hot keys.
const hotKeysWait = time.Second

// HotKeys merges the busiest and the most contended keys of all nodes.
func (s *Service) HotKeys(ctx context.Context, req *locuspb.HotKeysRequest) (*locuspb.HotKeysResponse, error) {
	resp := s.Loads.HotKeys(s.Ident.StoreID, api.SpanFromProto(req.Span))
	if !req.Local {
		s.addRemoteHotKeys(ctx, req.Span, resp)
	}
	resp.Busiest, resp.Contended = load.RankKeys(resp.Busiest, int(req.Limit)), load.RankKeys(resp.Contended, int(req.Limit))
	return resp, nil
}

func (s *Service) addRemoteHotKeys(ctx context.Context, span *locuspb.Span, resp *locuspb.HotKeysResponse) {
	ctx, cancel := context.WithTimeout(ctx, hotKeysWait)
	defer cancel()
	nodes := s.Map.Nodes()
	answers := make([]*locuspb.HotKeysResponse, len(nodes)) // nil after any error
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			if store := ids.StoreID(node.StoreId); store == s.Ident.StoreID {
				answers[i] = &locuspb.HotKeysResponse{}
			} else if conn, err := s.Peers.Connect(store); err == nil {
				answers[i], _ = locuspb.NewLocusClient(conn).HotKeys(ctx, &locuspb.HotKeysRequest{Span: span, Local: true})
			}
		})
	}
	wg.Wait()
	for i, a := range answers {
		if a == nil {
			resp.Silent = append(resp.Silent, nodes[i].StoreId)
		}
		resp.Busiest, resp.Contended = append(resp.Busiest, a.GetBusiest()...), append(resp.Contended, a.GetContended()...)
	}
}
