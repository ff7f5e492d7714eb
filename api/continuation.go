package api

import (
	"encoding/binary"

	"github.com/locuskv/locus/internal/hlc"
)

// ContinuationTimestamp returns the timestamp of a run, which its continuation token contains in plain text; false if
// token is not a continuation token. Only nodes can read the rest of a token (docs/internals/format.md).
func ContinuationTimestamp(token []byte) (hlc.Timestamp, bool) {
	if len(token) < 17 || token[0] != 1 {
		return 0, false
	}
	return hlc.Timestamp(binary.BigEndian.Uint64(token[9:])), true
}
