package api

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
)

// TokenPrefix begins every token, so that secret scanners can recognize one.
const TokenPrefix = "locus_"

// NewToken returns the text of a token with 32 random bytes.
func NewToken() string {
	var secret [32]byte
	_, _ = rand.Read(secret[:]) // never fails
	return TokenPrefix + hex.EncodeToString(secret[:])
}

// TokenHash is all that a cluster stores of a token.
type TokenHash [sha256.Size]byte

// HashToken returns the hash of a token's text.
func HashToken(token string) TokenHash { return sha256.Sum256([]byte(token)) }

// ID is the public name of the token.
func (h TokenHash) ID() string { return hex.EncodeToString(h[:8]) }
