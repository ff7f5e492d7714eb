package httpdoor

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/idempotency"
)

// withIdempotency puts the Idempotency-Key of a write into its context, where the client's commands find it. An operation
// therefore needs no code for it, if it reads the body first and then makes one command.
func withIdempotency(r *http.Request) (*http.Request, error) {
	values := r.Header.Values("Idempotency-Key")
	if values == nil || onlyReads(r) {
		return r, nil
	}
	name := strings.Trim(values[0], `"`) // the draft standard of this header wants quotes
	if len(values) > 1 || name == "" || len(name) > idempotency.MaxLen {
		return nil, invalid("a request takes one Idempotency-Key of 1 to %d bytes, such as a UUID", idempotency.MaxLen)
	}
	head := fmt.Appendf(nil, "%s %q %s %t %q %q", r.Method, r.URL.Path, r.URL.Query().Encode(), isRaw(r.Header),
		r.Header.Values("If-Match"), r.Header.Values("If-None-Match"))
	body := sha256.New()
	r = r.WithContext(idempotency.With(r.Context(), &idempotency.Key{
		Name: name, Request: func() []byte { return idempotency.Sum(head, body.Sum(nil)) },
	}))
	r.Body = struct {
		io.Reader
		io.Closer
	}{io.TeeReader(r.Body, body), r.Body}
	return r, nil
}

// requestIDOf returns the idempotency key of a context as a request ID, and the context without it, if the key is from
// /v1/request-id. Such an ID ends with the time at which it was made, which tells it from 48 random hexadecimal digits.
func requestIDOf(ctx context.Context) (context.Context, *client.RequestID) {
	const year = 365 * 24 * time.Hour
	if k := idempotency.From(ctx); k != nil {
		if id, err := client.ParseRequestID(k.Name); err == nil {
			made, _ := hex.DecodeString(k.Name[len(k.Name)-16:])
			if time.Since(client.Timestamp(binary.BigEndian.Uint64(made)).Time()).Abs() < year {
				return idempotency.Without(ctx), &id
			}
		}
	}
	return ctx, nil
}

// decideOnce returns the same choice to all copies of an administrative request with an Idempotency-Key, so that they
// change the same version or keyspace. The choice is kept with a key of the keyspace default, which always exists.
func decideOnce[T any](db *client.DB, r *http.Request, choose func() (T, error)) (T, error) {
	home := db.Keyspace("default").Key([]byte(r.URL.Path))
	choice, _, err := client.TransactOnce(r.Context(), home, func(*client.Tx) (T, error) { return choose() })
	return choice, err
}
