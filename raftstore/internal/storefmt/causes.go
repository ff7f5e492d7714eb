package storefmt

import (
	"crypto/sha256"
	"encoding/binary"
)

// CauseHash returns the number by which the record SuffixCauses lists a key.
func CauseHash(key []byte) uint64 {
	sum := sha256.Sum256(key)
	return binary.BigEndian.Uint64(sum[:])
}
