//go:build integration

package pending

// JoinBytes lets tests use batches of a few messages.
var JoinBytes = &joinBytes
