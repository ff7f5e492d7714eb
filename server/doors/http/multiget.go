package httpdoor

import (
	"net/http"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/doors"
)

// maxKeys bounds the keys of a multi-get, and those at which a new keyspace is split.
const maxKeys = 10_000

// getMany reads several keys of a keyspace linearizably, or at a timestamp.
func (d *Door) getMany(db *client.DB, w http.ResponseWriter, r *http.Request, o *object) error {
	wanted, at := o.keys("keys", maxKeys), timeOf(r.Context(), db, o, "at")
	if err := o.end(); err != nil {
		return err
	}
	if len(wanted) == 0 {
		return invalid("keys or keys_base64 must be an array with at least one key")
	}
	ctx, ks := r.Context(), db.Keyspace(r.PathValue("keyspace"))
	answer := func(at client.Timestamp) error {
		read := d.readsOf(r)
		defer read.release()
		items, err := readAll(read, wanted, func(some [][]byte) ([]client.Item, error) {
			return ks.GetMany(ctx, some, client.AtTimestamp(at))
		})
		if err == nil {
			writeList(w, r, map[string]string{"timestamp": at.String()}, "records", items, recordOrNull)
		}
		return err
	}
	if at == 0 {
		return doors.ReadFresh(ctx, ks, wanted, answer)
	}
	return answer(at)
}
