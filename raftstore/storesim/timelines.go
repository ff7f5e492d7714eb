package storesim

import (
	"fmt"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore"
)

// keptTimelines is for how many later answers of its node a timeline is watched.
const keptTimelines = 256

// answeredRequest is a request whose timeline was put into the stage Client, which a store never enters.
type answeredRequest struct {
	req      *locuspb.Request
	timeline *timeline.Timeline
}

// do executes a request with a timeline. A real node reuses that when the request is answered, so it is a violation if
// the store advances it later.
func (n *Node) do(req *locuspb.Request, done func(*locuspb.Response)) {
	if req.GetChanges() != nil { // it has no timeline
		n.Store.ReadChanges(req, raftstore.Feed{}, done)
		return
	}
	tl := new(timeline.Timeline)
	tl.Start(func() time.Duration { return 0 }, 0)
	o := raftstore.RequestOptions{Timeline: tl}
	if inner := req.GetKeyed(); inner != nil {
		req.Op = inner.Op
	}
	if call := req.GetProcedure(); call != nil {
		o.Procedure, done = listProcedure{call}, n.storingDeparture(req, done)
	}
	n.Store.DoWith(req, o, func(resp *locuspb.Response) {
		tl.Enter(timeline.Client)
		if n.answered = append(n.answered, answeredRequest{req, tl}); len(n.answered) > keptTimelines {
			oldest := n.answered[0]
			n.answered = n.answered[1:]
			if stage, _ := oldest.timeline.Current(); stage != timeline.Client {
				name, _ := message.Operation(oldest.req)
				n.c.violate(fmt.Errorf("a request (%s) entered the stage %s after it was answered", name, stage))
			}
		}
		done(resp)
	})
}
