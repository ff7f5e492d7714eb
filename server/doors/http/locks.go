package httpdoor

import (
	"context"
	"net/http"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/lock"
)

func (d *Door) handleLocks() {
	const path = "/v1/locks/{keyspace}/{lock}"
	d.handle("/v1/locks", map[string]operation{http.MethodGet: listOperation("locks", inventory.Locks)})
	d.handle(path, map[string]operation{http.MethodGet: withoutParameters(showLock)})
	for verb, parse := range map[string]bodyOperation{"acquire": d.acquire, "renew": renew, "release": releaseLock} {
		d.handle(path+"/"+verb, map[string]operation{http.MethodPost: d.withBody(parse)})
	}
}

func showLock(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	state, err := inventory.DescribeLock(r.Context(), db.Keyspace(r.PathValue("keyspace")), r.PathValue("lock"))
	return respond(w, state, err)
}

func mutexOf(db *client.DB, r *http.Request, o lock.Options) *lock.Mutex {
	return lock.NewMutex(db.Keyspace(r.PathValue("keyspace")), r.PathValue("lock"), o)
}

func (d *Door) acquire(o *object) action {
	options, wait := lock.Options{TTL: o.duration("ttl")}, o.wait()
	value, _ := o.bytes("value")
	return func(db *client.DB, r *http.Request) (any, error) {
		switch r.Header.Get("Locus-Cancel") { // a field would make it a different request under the same key
		case "", "false":
		case "true":
			return nil, mutexOf(db, r, options).Cancel(r.Context(), value)
		default:
			return nil, invalid("the header Locus-Cancel must be true or false")
		}
		var grant lock.Grant
		err := d.longPoll(r, wait, func(ctx context.Context) (err error) {
			grant, err = mutexOf(db, r, options).Acquire(ctx, wait, value)
			return err
		})
		return grant, err
	}
}

func renew(o *object) action {
	options, token := lock.Options{TTL: o.duration("ttl")}, fencingToken(o)
	return func(db *client.DB, r *http.Request) (any, error) {
		return mutexOf(db, r, options).Renew(r.Context(), token)
	}
}

func releaseLock(o *object) action {
	token := fencingToken(o)
	return func(db *client.DB, r *http.Request) (any, error) {
		return nil, mutexOf(db, r, lock.Options{}).Release(r.Context(), token)
	}
}

func fencingToken(o *object) lock.Token {
	token, err := lock.ParseToken(o.optional("token"))
	if err != nil {
		o.must("token", "the string that acquire has returned")
	}
	return token
}
