package httpdoor

import (
	"errors"
	"io"
	"mime"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/doors"
)

// bodies reads the bodies of requests, and bounds the memory that all of them take together.
type bodies struct {
	pool  *share.Pool
	limit int64 // of one user
	stall time.Duration
}

func newBodies(limit int64, stall time.Duration) *bodies {
	return &bodies{pool: share.NewPool(share.Limit{Name: "bytes of HTTP requests", Max: share.Each(limit)}), limit: limit, stall: stall}
}

// firstPart is the first buffer for a body whose length is not announced.
const firstPart = 16 << 10

// read returns the body of a request. The caller calls release when it does not need the body any more, also after an
// error. A body that is longer than limit is refused before it is read, if the request announces its length.
func (b *bodies) read(w http.ResponseWriter, r *http.Request, limit int64) (body []byte, release func(), err error) {
	reserved := b.pool.Open(doors.ClaimantOf(CallerOf(r)))
	release = reserved.Close
	size := r.ContentLength
	if size == 0 { // net/http would never end the deadline below, which would then cancel a long request
		return []byte{}, release, nil
	} else if size < 0 {
		size = firstPart
	}
	control := http.NewResponseController(w)
	for {
		if int64(len(body)) > limit || size > limit {
			return nil, release, tooLarge(limit)
		}
		if len(body) == cap(body) {
			// One more byte than announced lets the last read see the end of the body.
			next := min(max(size, 2*int64(len(body))), limit) + 1
			if next > b.limit || reserved.Take(next-int64(cap(body))) != nil {
				return nil, release, errBusy
			}
			body = slices.Grow(body, int(next)-len(body))
		}
		_ = control.SetReadDeadline(time.Now().Add(b.stall)) // fails only where there is no connection
		n, err := r.Body.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		switch {
		case err == io.EOF && int64(len(body)) > limit:
			return nil, release, tooLarge(limit)
		case err == io.EOF:
			return body, release, nil // net/http ends the deadline with the body
		case errors.Is(err, os.ErrDeadlineExceeded):
			return nil, release, &problem{http.StatusRequestTimeout, "body_timeout", "timeout while reading the request body"}
		case err != nil:
			return nil, release, invalid("the body can't be read: %v", err)
		}
	}
}

func tooLarge(limit int64) error {
	return exceeds("the body is longer than the limit of %d bytes", limit)
}

// checkWhole refuses a body that is not the value itself, but a part of it, or has it in another form. It would be
// stored as it comes, and a GET would return it without the header that tells so.
func checkWhole(h http.Header) error {
	if coding := h.Get("Content-Encoding"); coding != "" && !strings.EqualFold(coding, "identity") {
		return &problem{http.StatusUnsupportedMediaType, "unsupported_type", "the body is compressed: send it without Content-Encoding"}
	}
	if h.Get("Content-Range") != "" {
		return invalid("partial updates are not supported: a PUT writes the whole value")
	}
	if kind, _ := mediaType(h); strings.HasPrefix(kind, "multipart/") {
		return &problem{http.StatusUnsupportedMediaType, "unsupported_type", "the body is a form: send the value alone, with curl by --data-binary @FILE or -T FILE"}
	}
	return nil
}

func mediaType(h http.Header) (kind, charset string) {
	if kind = h.Get("Content-Type"); kind == "" || kind == "application/json" {
		return kind, ""
	}
	kind, parameters, _ := mime.ParseMediaType(kind)
	return kind, parameters["charset"]
}

// jsonTypes are the types that a body in JSON may have. curl sends the one of forms if it is told nothing.
var jsonTypes = []string{"", "application/json", "application/x-www-form-urlencoded", "text/plain"}

func checkJSON(h http.Header) error {
	kind, charset := mediaType(h)
	if !slices.Contains(jsonTypes, kind) && !strings.HasSuffix(kind, "+json") || charset != "" && !strings.EqualFold(charset, "utf-8") {
		return &problem{http.StatusUnsupportedMediaType, "unsupported_type", "the body must be JSON in UTF-8: send it as application/json"}
	}
	return checkWhole(h)
}
