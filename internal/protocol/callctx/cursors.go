package callctx

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"encoding/base64"
	"slices"
)

// Cursors seals the cursors of one app, or of the functions outside of apps. It implements tables.Sealer.
//
// The construction is SIV (Rogaway and Shrimpton, 2006): the IV of AES-CTR is a MAC of the text. So equal cursors stay
// equal, and a subscription sees no change where there is none.
type Cursors struct {
	Call *Call
	App  string // keeps the team of one app from opening the cursors of another
}

// padTo is the unit of a cursor's length. It hides the lengths of most keys and values.
const padTo = 64

// SealCursor encrypts and authenticates a cursor.
func (c Cursors) SealCursor(plain string) (string, error) {
	if c.Call.PlainCursors {
		return plain, nil
	}
	text := append([]byte(plain), make([]byte, padTo-len(plain)%padTo)...)
	mac, err := c.Call.derive("cursor MAC", c.App, text)
	if err != nil {
		return "", err
	}
	iv := mac[:aes.BlockSize]
	err = c.crypt(iv, text)
	return base64.RawURLEncoding.EncodeToString(slices.Concat(iv, text)), err
}

// OpenCursor reverses SealCursor, or returns "". It refuses a plain cursor, because a caller who could make up cursors
// would find the indexed values by bisection.
func (c Cursors) OpenCursor(sealed string) (string, error) {
	plain, err := c.open(sealed)
	if plain == "" && c.Call.PlainCursors {
		return sealed, err
	}
	return plain, err
}

func (c Cursors) open(sealed string) (string, error) {
	b, err := base64.RawURLEncoding.DecodeString(sealed)
	if err != nil || len(b) < aes.BlockSize {
		return "", nil
	}
	iv, text := b[:aes.BlockSize], b[aes.BlockSize:]
	if err := c.crypt(iv, text); err != nil {
		return "", err
	}
	mac, err := c.Call.derive("cursor MAC", c.App, text)
	if err != nil || !hmac.Equal(iv, mac[:aes.BlockSize]) {
		return "", err
	}
	return string(bytes.TrimRight(text, "\x00")), nil
}

// crypt encrypts or decrypts a text in place.
func (c Cursors) crypt(iv, text []byte) error {
	key, err := c.Call.derive("cursor key")
	block, _ := aes.NewCipher(key[:]) // the length is valid
	cipher.NewCTR(block, iv).XORKeyStream(text, text)
	return err
}
