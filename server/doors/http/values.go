package httpdoor

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// read serves GET and HEAD: of one key if there is the parameter key, otherwise of all keys or those with a prefix.
func (d *Door) read(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	ks, p := db.Keyspace(r.PathValue("keyspace")), parametersOf(r)
	at := timeOf(r.Context(), db, p, "at")
	key, one := p.bytes("key")
	if !one {
		if r.Header.Values("If-Match") != nil { // If-None-Match only asks to save a transfer
			return errNoETag
		}
		return scan(ks, at, w, r, p)
	}
	match, err1 := tagsOf(r.Header, "If-Match", false)
	none, err2 := tagsOf(r.Header, "If-None-Match", true)
	if err := cmp.Or(p.end(), err1, err2); err != nil {
		return err
	}
	item, err := ks.Get(r.Context(), key, asOf(at)...)
	if errors.Is(err, client.ErrNotFound) {
		return errNoKey
	}
	if err != nil {
		return err
	}
	h := w.Header()
	h.Set("ETag", etag(item.Timestamp))
	if match.given && !match.fit(item.Timestamp) {
		return errNoMatch
	}
	setExpires(h, item.Expires)
	if none.given && none.fit(item.Timestamp) {
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Length", strconv.Itoa(len(item.Value)))
	_, _ = w.Write(item.Value) // a client that has gone needs no answer
	return nil
}

var errNoKey = &problem{http.StatusNotFound, "key_not_found", "the key does not exist, or has expired"}

// put writes the body as the value of a key.
func (d *Door) put(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	ks, p := db.Keyspace(r.PathValue("keyspace")), parametersOf(r)
	key, given := p.bytes("key")
	ttl := p.duration("ttl")
	if !given {
		p.fail("a PUT needs the parameter key")
	}
	if err := cmp.Or(p.end(), checkWhole(r.Header)); err != nil {
		return err
	}
	value, release, err := d.bodies.read(w, r, keys.MaxValueLen)
	defer release()
	if err := cmp.Or(err, d.checkWanted(r)); err != nil {
		return err
	}
	what := [][]byte{[]byte(r.Method), []byte(ks.Name()), key, []byte(ttl.String()), value}
	at, err := d.write(r, what, func(ctx context.Context, opts ...client.WriteOption) (client.Timestamp, error) {
		return ks.Put(ctx, key, value, append(opts, client.TTL(ttl))...)
	})
	if err != nil {
		return err
	}
	w.Header().Set("ETag", etag(at))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// delete deletes one key. Without a key it is refused: an empty variable in a script must not delete a keyspace.
func (d *Door) delete(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	ks, p := db.Keyspace(r.PathValue("keyspace")), parametersOf(r)
	key, given := p.bytes("key")
	if !given {
		p.fail("a DELETE needs the parameter key; it deletes one key")
	}
	if err := cmp.Or(p.end(), d.checkWanted(r)); err != nil {
		return err
	}
	_, err := d.write(r, [][]byte{[]byte(r.Method), []byte(ks.Name()), key}, func(ctx context.Context, opts ...client.WriteOption) (client.Timestamp, error) {
		return ks.Delete(ctx, key, opts...)
	})
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// setExpires tells when a record expires, if it does.
func setExpires(h http.Header, at client.Timestamp) {
	if at != 0 {
		h.Set("Locus-Expires", string(recordtext.AppendExpiry(nil, hlc.Timestamp(at))))
	}
}
