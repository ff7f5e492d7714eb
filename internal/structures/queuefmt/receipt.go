package queuefmt

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
)

// FormatReceipt returns the text by which programs in other languages name a delivery: 48 hexadecimal digits. It does
// not name the queue.
func FormatReceipt(id ID, token uint64) string {
	return hex.EncodeToString(binary.BigEndian.AppendUint64(id[:], token))
}

// ParseReceipt is the inverse of FormatReceipt.
func ParseReceipt(s string) (id ID, token uint64, err error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(id)+8 {
		return ID{}, 0, fmt.Errorf("%.64q is not a receipt that a claim has returned", s)
	}
	return ID(b), binary.BigEndian.Uint64(b[len(id):]), nil
}
