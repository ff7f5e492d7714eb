//go:build !wasip1

package bare

// seedOf returns the seed of a call in a test, which has no secret.
func seedOf(h Host) (seed [32]byte) {
	id := h.Info().ID
	copy(seed[:], id[:])
	return seed
}
