package sink

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// The lengths of a key that Standard Webhooks allows.
const (
	minSecretBytes = 24
	maxSecretBytes = 64
)

// Secrets sign requests with the symmetric scheme of Standard Webhooks (https://www.standardwebhooks.com). A request
// has one signature for each secret, so a receiver can change its secret without refusing any request.
type Secrets struct{ keys [][]byte }

// ParseSecrets parses one or more secrets, separated by white space. Each is "whsec_" followed by 24 to 64 bytes in
// base64; the prefix is optional. Lines that begin with # are ignored. Errors don't quote the text.
func ParseSecrets(text string) (Secrets, error) {
	var s Secrets
	for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		for word := range strings.FieldsSeq(line) {
			key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimPrefix(word, "whsec_"), "="))
			n := len(s.keys) + 1
			switch {
			case err != nil:
				return Secrets{}, fmt.Errorf("signing secret %d is not whsec_ followed by base64", n)
			case len(key) < minSecretBytes || len(key) > maxSecretBytes:
				return Secrets{}, fmt.Errorf("signing secret %d has %d bytes, but needs %d to %d", n, len(key), minSecretBytes, maxSecretBytes)
			}
			s.keys = append(s.keys, key)
		}
	}
	if len(s.keys) == 0 {
		return s, errNoSecret
	}
	return s, nil
}

var errNoSecret = errors.New("there is no signing secret")

// sign returns the value of the header webhook-signature.
func (s Secrets) sign(id, timestamp string, body []byte) string {
	signatures := make([]string, len(s.keys))
	for i, key := range s.keys {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(id + "." + timestamp + "."))
		mac.Write(body)
		signatures[i] = "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	return strings.Join(signatures, " ")
}

// deliveryID returns the value of the header webhook-id. The body has the timestamps of its changes, so its hash
// identifies the batch in every attempt and every process.
func deliveryID(source string, body []byte) string {
	h := sha256.New()
	fmt.Fprintf(h, "%q", source)
	h.Write(body)
	return "msg_" + hex.EncodeToString(h.Sum(nil)[:16])
}
