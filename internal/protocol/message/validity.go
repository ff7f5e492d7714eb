package message

import (
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
)

// Validity returns the first and the last timestamp at which a snapshot is known to agree with the response to a
// linearizable get. A node that does not know GetRequest.validity still vouches for the timestamp at which it read.
func Validity(resp *locuspb.Response) (from, until hlc.Timestamp) {
	get := resp.GetGet()
	from, until = hlc.Timestamp(resp.Timestamp), hlc.Timestamp(max(resp.Timestamp, get.GetValidUntil()))
	if get.GetFound() {
		from = hlc.Timestamp(get.Timestamp)
	}
	if get.GetExpires() != 0 {
		until = min(until, hlc.Timestamp(get.Expires).Prev())
	}
	return from, until
}
