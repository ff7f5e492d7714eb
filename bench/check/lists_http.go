package check

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/bench/internal/httpclient"
	"github.com/locuskv/locus/bench/internal/listapp"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
)

// connectHTTP creates the HTTP client, or notes why there is none.
func (t *transactions) connectHTTP(ctx context.Context) error {
	l := t.load
	// An error is fatal only if the user has given the URLs. Otherwise, one URL that works is enough.
	urls, err := l.httpURLs(ctx)
	switch {
	case err != nil && len(l.http) > 0:
		return fmt.Errorf("--http: %w", err)
	case len(urls) == 0 && errors.Is(err, client.ErrPermission):
		t.count(func(c *TransactionCounts) { c.Routes.NoHTTP = fmt.Sprintf("%v; give a token with --token-file", err) })
		return nil
	case len(urls) == 0:
		err = cmp.Or(err, errors.New("the nodes serve it only on their own loopback"))
		t.count(func(c *TransactionCounts) {
			c.Routes.NoHTTP = fmt.Sprintf("no node is reachable by HTTP (%v); give the URLs with --http", err)
		})
		return nil
	}

	if t.http, err = httpclient.New(l.clientOptions(), urls); err == nil {
		t.http.UseSockets()
		context.AfterFunc(l.ctx, t.http.Close)
	}
	return err
}

// httpURLs returns the base URLs that work. If some do not, it also returns the error of the first of those.
func (l *Load) httpURLs(ctx context.Context) (urls []string, _ error) {
	if !l.existing() {
		for _, n := range l.cluster.Nodes() {
			if address := n.Block().HTTP; address != "" {
				urls = append(urls, "http://"+address)
			}
		}
		return urls, nil
	}

	candidates := l.http
	if len(candidates) == 0 {
		nodes, err := l.admin.Nodes(ctx)
		if err != nil {
			return nil, err
		}
		candidates = httpclient.URLs(nodes)
	}

	errs := make([]error, len(candidates))
	_ = parallel.All(len(candidates), func(i int) error {
		errs[i] = httpclient.Probe(ctx, l.clientOptions(), candidates[i], l.scratch.name(txnKeyspaces[0]))
		return nil
	})
	for i, url := range candidates {
		if errs[i] == nil {
			urls = append(urls, url)
		}
	}
	return urls, cmp.Or(errs...)
}

// writeByHTTP calls write, and in half of the calls asks it to repeat its request on purpose. If the copies get
// different responses, it reports a violation on list.
func (t *transactions) writeByHTTP(
	list place, rng *rand.Rand, write func(httpclient.Repetition) (copies int, _ error),
) error {
	how := httpclient.IfNeeded
	if rng.IntN(2) == 0 {
		how = []httpclient.Repetition{httpclient.Abandoned, httpclient.AtOnce, httpclient.AfterAnswer}[rng.IntN(3)]
	}

	copies, err := write(how)
	if copies > 1 {
		t.count(func(c *TransactionCounts) { c.Routes.RepeatedKeys++ })
	}
	if errors.Is(err, httpclient.ErrCopiesDiffer) {
		t.load.fail(violates(list.String(), "%v", err))
		return &client.AmbiguousError{Cause: err} // the history must not call it aborted
	}
	return err
}

// transactByHTTP runs a plan as the TypeScript and Python clients run a transaction's callback.
func (w *worker) transactByHTTP(ctx context.Context, x history.Transaction, plan listPlan, rng *rand.Rand) {
	t := w.load.transactions
	x.Via = viaCallback
	w.transactLists(x, plan, func(f func(getList, putList) error) (client.Timestamp, outcome, error) {
		for runs := int64(1); ; runs++ {
			c := &httpclient.Callback{Client: t.http}
			err := f(t.getByHTTP(ctx, c.Evaluate), t.putByHTTP(ctx, c))
			if errors.Is(err, errGiveUp) {
				// The decision to give up counts only if the results that the callback has seen are consistent.
				if invalid := c.Validate(ctx); invalid != nil {
					err = invalid
				}
			} else if err == nil {
				err = t.writeByHTTP(plan.steps[0].list, rng, func(how httpclient.Repetition) (int, error) {
					return c.Commit(ctx, how)
				})
			}

			// If a result has changed, the callback runs again after a random pause, whose bound grows.
			if !httpclient.IsStale(err) || !Sleep(ctx, rand.N(time.Millisecond<<min(runs, 8))) {
				return 0, t.ended(viaCallback, runs, err), err
			}
		}
	})
}

// viewByHTTP reads three lists as the TypeScript and Python clients run a view's callback, except that the node changes
// with every read.
func (w *worker) viewByHTTP(ctx context.Context, x history.Transaction, lists []place, rng *rand.Rand) {
	t := w.load.transactions
	rng.Shuffle(len(lists), func(i, j int) { lists[i], lists[j] = lists[j], lists[i] })
	x.Via = viaHTTPView
	w.readLists(x, t.getByHTTP(ctx, (&httpclient.View{Client: t.http}).Evaluate), lists[:3], t.recordView)
}

// getByHTTP returns a function that reads a list, from a row or a plain key, by passing an operation to evaluate.
func (t *transactions) getByHTTP(
	ctx context.Context, evaluate func(context.Context, httpclient.Op) (json.RawMessage, error),
) getList {
	return func(p place) (string, error) {
		var op httpclient.Op
		if p.keyspace == inApp {
			op = httpclient.Op{"op": "table.get", "table": t.inApp(listapp.Table), "key": []any{p.shard(), p.key}}
		} else {
			op = httpclient.Op{"op": "get", "keyspace": p.portable(t.load.scratch).Keyspace, "key": p.key}
		}
		result, err := evaluate(ctx, op)
		if err != nil {
			return "", err
		}

		// The result has one of these fields, or none if the list is empty.
		var found struct {
			Numbers, Value string
			Bytes          []byte `json:"value_base64"`
		}
		err = json.Unmarshal(result, &found)
		return found.Numbers + found.Value + string(found.Bytes), err
	}
}

// putByHTTP returns a function that writes a list, to a row or a plain key, as part of a callback.
func (t *transactions) putByHTTP(ctx context.Context, c *httpclient.Callback) putList {
	return func(p place, value string) (err error) {
		if p.keyspace == inApp {
			// A table may refuse a write, so the TypeScript and Python clients evaluate the write at once.
			op := httpclient.Op{"op": "table.put", "table": t.inApp(listapp.Table), "record": p.row(value)}
			_, err = c.Evaluate(ctx, op)
		} else {
			name := p.portable(t.load.scratch).Keyspace
			c.Append(httpclient.Op{"op": "put", "keyspace": name, "key": p.key, "value": value})
		}
		return err
	}
}
