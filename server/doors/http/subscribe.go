package httpdoor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

const subscribePath = "/v1/subscribe/"

// stateID is the format of an event's id: the timestamp and the digest of a state, after which any node can continue.
const stateID = "%d-%x"

// subscribe sends the states of a view as server-sent events. An error before the first state gets its usual status.
// Somebody may be looking at the result, so heartbeats are three times as frequent as those of a watch.
func (d *Door) subscribe(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	p := parametersOf(r)
	target, _, _, targetErr := targetOf(r.Context(), db, p)
	req, release, bodyErr := d.subscriptionOf(w, r, p)
	defer release()
	if err := cmp.Or(targetErr, bodyErr, p.end()); err != nil {
		return err
	}

	return d.stream(r, 0, func(ctx context.Context) (out *events, err error) {
		heartbeats := heartbeatsOf(r, d.o.Heartbeat/3)
		err = rawclient.Of(db).Subscribe(ctx, target, req, heartbeats, func(m *locuspb.SubscribeResponse) bool {
			if out == nil {
				out = beginEvents(w, r)
			}

			id := fmt.Sprintf(stateID, m.GetTimestamp(), m.GetDigest())
			switch {
			case m.GetError() != nil:
				out.add("error", id, failureWithStatus(api.FromProto(m.Error)))
			case m.GetResult() == nil:
				out.heartbeat()
			case !json.Valid(m.Result.Result):
				out.add("error", id, failureWithStatus(invalid("the result of the view is not JSON")))
			default:
				out.add("result", id, json.RawMessage(m.Result.Result))
			}
			return out.flush() == nil
		})
		return out, err
	})
}

// subscriptionOf reads the view, its argument and the state after which to continue. The caller must call release.
func (d *Door) subscriptionOf(
	w http.ResponseWriter, r *http.Request, p *parameters,
) (_ *locuspb.SubscribeRequest, release func(), err error) {
	call := &locuspb.CallRequest{Function: r.PathValue("function"), Version: p.version(), Codec: locuspb.Codec_JSON}
	req := &locuspb.SubscribeRequest{Call: call}
	p.text("last_event_id") // lastEventID reads this parameter; p would otherwise refuse it as unknown
	if id := lastEventID(r); id != "" {
		if _, err := fmt.Sscanf(id, stateID, &req.After, &req.Digest); err != nil {
			p.fail("the Last-Event-ID must be the id of an event")
		}
	}

	// The error is returned at the end. The caller reports it in preference to the failures that p collects.
	call.Argument, release, err = d.argument(w, r)
	text, inURL := p.text("argument")
	if inURL {
		call.Argument = []byte(text)
	}
	misplaced := inURL && r.Method == http.MethodPost
	if isRaw(r.Header) || !json.Valid(call.Argument) || misplaced {
		p.fail("the argument of a subscription must be JSON, in the URL of a GET or the body of a POST")
	}
	return req, release, err
}
