// Package idempotency carries a caller's idempotency key in a context, from the HTTP frontend or
// client.WithIdempotencyKey to the commands of the client. Ranges keep the outcomes (rule B8).
//
// Every command that is made with such a context has the key, so the context is for one command per first key.
package idempotency

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"strconv"
	"strings"
)

const (
	// MaxLen is the length of the longest key.
	MaxLen = 255
	// MaxResult is the size of the largest response that is kept under a key.
	MaxResult = 64 << 10
	// MaxResultOnFullDisk replaces it while the range has a nearly full disk, or its keyspace is over its quota.
	MaxResultOnFullDisk = 4 << 10
	// SumLen is the length of the results of Sum.
	SumLen = 16
)

// Key is an idempotency key with the request that it belongs to.
type Key struct {
	Name string
	// Request returns the Sum of the request. It is a function because a body is read after its headers. If it is nil, the
	// command itself is the request.
	Request func() []byte
	// OnlyWrites keeps no outcome for a command that writes nothing.
	OnlyWrites bool
}

// UntilMs returns the deadline of a key that an HTTP client has made by itself, which has the form
// "locus-until-UNIXMILLIS-RANDOM", and 0 for any other key. Being part of the name, it is the same in all copies of a request.
func (k *Key) UntilMs() int64 {
	rest, automatic := strings.CutPrefix(k.Name, "locus-until-")
	digits, _, _ := strings.Cut(rest, "-")
	if ms, err := strconv.ParseInt(digits, 10, 64); automatic && err == nil {
		return ms
	}
	return 0
}

type contextKey struct{}

// With returns a context that has a key, or none if k is nil.
func With(ctx context.Context, k *Key) context.Context {
	return context.WithValue(ctx, contextKey{}, k)
}

// From returns the key of a context, or nil. The caller must not modify it.
func From(ctx context.Context) *Key {
	k, _ := ctx.Value(contextKey{}).(*Key)
	return k
}

// Without returns a context for commands that are not the request's write.
func Without(ctx context.Context) context.Context { return With(ctx, nil) }

// OnlyWrites returns a context for a loop that repeats a command until it writes, as a long poll does. Otherwise every
// try would get the outcome of the first.
func OnlyWrites(ctx context.Context) context.Context {
	if k := From(ctx); k != nil {
		return With(ctx, &Key{k.Name, k.Request, true})
	}
	return ctx
}

// ForRequest returns a context for a command that differs between the repetitions of a request, for example by a random
// ID. The parts identify the request, unless the key has its own.
func ForRequest(ctx context.Context, parts ...[]byte) context.Context {
	if k := From(ctx); k != nil && k.Request == nil {
		return With(ctx, &Key{k.Name, func() []byte { return Sum(parts...) }, k.OnlyWrites})
	}
	return ctx
}

// Sum returns a hash of some parts, with their lengths.
func Sum(parts ...[]byte) []byte {
	h := sha256.New()
	for _, part := range parts {
		h.Write(binary.AppendUvarint(nil, uint64(len(part))))
		h.Write(part)
	}
	return h.Sum(nil)[:SumLen]
}
