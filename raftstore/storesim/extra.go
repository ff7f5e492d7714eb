package storesim

import (
	"bytes"
	"fmt"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/testutil/ophistory"
)

// addExtra attaches puts of a few other registers to a write, as a bulk writer does, and returns their operations. They
// may be in other ranges, as if the client's routes were outdated.
func (cl *Client) addExtra(op *operation, write *locuspb.WriteRequest) (extra []*operation) {
	last := op.key
	for _, key := range cl.keys {
		if len(extra) == 3 || bytes.Compare(key, last) <= 0 {
			continue
		}
		value := fmt.Sprintf("x%d-%d-%d", cl.id, cl.left, len(extra))
		last, write.Extra = key, append(write.Extra, &locuspb.Mutation{Key: key, Value: []byte(value)})
		extra = append(extra, &operation{
			in: ophistory.Input{Key: string(key), Kind: ophistory.Put, New: ophistory.Of(value)}, key: key, begin: op.begin, seen: op.seen,
			entry: cl.c.ledger.begin(&keyWrite{key: string(key), value: value, asks: write.TellReplaced, begin: op.begin}),
		})
	}
	return extra
}

// finishedExtra records each extra mutation as a put of its own. One that was reported as skipped is left out, so the
// checks fail if anybody reads its value (rule B7).
func (cl *Client) finishedExtra(extra []*operation, d clientcore.Done) {
	for i, op := range extra {
		switch written, replaced := message.ExtraResult(d.Response.GetWrite(), i); {
		case uncertain(d.Err):
			cl.record(op, ophistory.Output{Unknown: true})
		case written:
			cl.c.Stats.ExtraWritten++
			cl.settled(op.entry, clientcore.Done{Response: &locuspb.Response{
				Timestamp: d.Response.Timestamp, Place: d.Response.Place,
				Result: &locuspb.Response_Write{Write: &locuspb.WriteResponse{Replaced: replaced}},
			}}, op.seen)
			cl.record(op, ophistory.Output{Timestamp: d.Response.Timestamp})
		default:
			cl.c.Stats.ExtraSkipped++
			cl.c.ledger.forget(op.entry)
		}
	}
}
