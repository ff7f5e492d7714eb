package message

import "github.com/locuskv/locus/api/locuspb"

// MaxExtra bounds WriteRequest.Extra. The response takes up to 11 bytes for each extra mutation, and has to fit into the
// 4 KiB that a range keeps for a retry (rule B3).
const MaxExtra = 255

// ExtraResult returns the outcome of a write's extra mutation i. If it was not written, no attempt of the command will
// ever write it (rule B7). replaced has the meaning of WriteResponse.Replaced.
func ExtraResult(resp *locuspb.WriteResponse, i int) (written bool, replaced *uint64) {
	if i >= len(resp.GetExtraWritten()) || !resp.ExtraWritten[i] {
		return false, nil
	}
	if i < len(resp.ExtraReplaced) {
		replaced = &resp.ExtraReplaced[i]
	}
	return true, replaced
}
