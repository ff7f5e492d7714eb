package heartbeat

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// records give the placement driver access to its durable state in the system range, which this node leads while the
// driver runs here. So if an answer says that another node leads the range, the driver's term has ended.
type records struct {
	ctx    context.Context // of the term
	system *kvclient.Client
	spawn  func(func())
}

func (r *records) Load(span keys.Span, done func([]placement.Record, error)) {
	r.spawn(func() {
		ctx, cancel := context.WithTimeout(r.ctx, kvclient.WriteTimeout)
		defer cancel()
		done(r.system.Scan(ctx, span))
	})
}

func (r *records) Write(w *locuspb.WriteRequest, done func(error)) {
	r.spawn(func() {
		ctx, cancel := context.WithTimeout(r.ctx, kvclient.WriteTimeout)
		defer cancel()
		_, err := r.system.Write(ctx, keys.KeyspacePrefix(kvclient.SystemKeyspace), w)
		done(err)
	})
}

func (r *records) Erase(span keys.Span, limit uint64, done func(more bool, err error)) {
	r.spawn(func() {
		ctx, cancel := context.WithTimeout(r.ctx, kvclient.WriteTimeout)
		defer cancel()
		w := &locuspb.WriteRequest{DeleteSpan: true, Span: api.SpanToProto(span), Limit: limit}
		done(r.system.Write(ctx, span.Start, w))
	})
}
