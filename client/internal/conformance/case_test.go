//go:build integration

package conformance

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// testCase is an element of a file in testdata. It begins with a client named db, and with these variables:
//
//	ks       a new keyspace of two ranges, split at "m"
//	certs    the directory with ca.pem, client-root.pem and client-root.key
//	reader   the token of a user who may only read
type testCase struct {
	Name, About string
	// Connect has arguments of connect that replace the defaults, for all clients of the case.
	Connect object
	// MutualTLS makes the proxies require a client certificate.
	MutualTLS bool `json:"mutual_tls"`
	// Kills is set if the case kills a node. It then runs alone.
	Kills bool
	// ChoosesNode is set if the case requires the client to choose the node of a request.
	ChoosesNode bool `json:"chooses_node"`
	Steps       []step
}

// step is a request to the driver, or one of these operations of the runner:
//
//	http       sends "request" and "body" directly to a node
//	fault      adds a fault to the proxies; see the type fault
//	heal       ends all faults
//	deliver    passes on the requests that faults have delayed
//	lease      moves the lease of "tenant" in the app spread to "store", or else to any other store
//	receivers  returns the stores whose nodes have received calls of functions since the last such step
//	repeat     runs Steps "count" times
//	parallel   runs each of Steps at the same time, "count" times if that is given
//	value      returns "value"
//	signal     increments the counter "name", and returns it
//	await      waits until the counter "name" has reached "count", or 1, and returns it
//
// The default of "keyspace" is ${ks}. That of "on" is db, or in the callback of a transaction its tx. An argument that is
// null is left out. All values may use the forms of variables.expand.
type step struct {
	// Want is the expected result, and Error the expected error; see match. Any other error fails the case, except that the
	// callback of a transaction throws it, as an ordinary program would.
	Want  json.RawMessage
	Error object
	// Eventually repeats the step until it has the expected result.
	Eventually bool
	// Save names a variable for the result or the error.
	Save string
	// Steps is also the callback of transact or work. It has the variables callback (its name), run (which counts the calls
	// from 1) and job, and returns null unless a step ends it.
	Steps []step
	// Run restricts a step to one call of its callback.
	Run int

	request object // the other fields
}

func (s *step) UnmarshalJSON(text []byte) error {
	type fields step
	err := errors.Join(json.Unmarshal(text, (*fields)(s)), decode(text, &s.request))
	s.Error, _ = s.request["error"].(object) // with the text of its numbers
	for _, name := range strings.Fields("want error eventually save steps run") {
		delete(s.request, name)
	}
	return err
}

// execution is a case in progress.
type execution struct {
	nodes    *nodes
	proxies  *proxies
	driver   *driver
	counters *counters
	connect  object
	fail     func(error) // ends the case from any goroutine
}

var keyspaces atomic.Int64

func (c testCase) run(t *testing.T, n *nodes, s setup) {
	if c.ChoosesNode && !s.choosesNodes() {
		t.Skip("the client does not choose the node")
	}
	ctx, fail := context.WithCancelCause(patiently(t))
	defer fail(nil)
	ks := fmt.Sprint("case", keyspaces.Add(1))
	_, err := n.ask(ctx, "PUT /v1/keyspaces/"+ks, `{"split_at":["m"]}`)
	require.NoError(t, err)
	if c.Kills {
		n.awaitReplicas(t)
		defer n.restart(t)
	}
	e := &execution{nodes: n, counters: &counters{}, fail: fail}
	e.proxies = startProxies(t, n, s, c.MutualTLS, e.counters)
	e.driver = startDriver(t, s.command, fail)
	e.connect = object{"urls": e.proxies.urls, "token": n.admin, "ca": "${certs}/ca.pem", "timeout": 120_000, "attempt_timeout": 30_000}
	maps.Copy(e.connect, c.Connect)

	steps := append([]step{{request: object{"op": "connect", "as": "db"}}}, c.Steps...)
	require.NoError(t, e.steps(ctx, steps, variables{"ks": ks, "certs": n.certs, "reader": n.reader, "on": "db"}), c.About)
	require.NoError(t, cmp.Or(context.Cause(ctx), e.proxies.heal()), c.About)
	if s.sockets {
		require.NoError(t, e.proxies.usage.checkSockets())
	}
}

// errLeft skips the remaining steps of a callback that has returned or thrown.
var errLeft = errors.New("the callback has ended")

func (e *execution) steps(ctx context.Context, steps []step, v variables) error {
	for i, s := range steps {
		if s.Run != 0 && s.Run != integer(v["run"]) {
			continue
		}
		err := e.check(ctx, s, v)
		for err != nil && s.Eventually && pause(ctx) {
			err = e.check(ctx, s, v)
		}
		if err != nil {
			return fmt.Errorf("step %d %s:\n%w", i, brief(s.request), err)
		}
	}
	return nil
}

// check takes a step, and compares its outcome with the expected one.
func (e *execution) check(ctx context.Context, s step, v variables) error {
	got, err := e.take(ctx, s, v)
	refusal, refused := errors.AsType[clientError](err)
	switch {
	case refused && s.Error != nil:
		if got = object(refusal); match("error", v.expand(s.Error), got) != nil {
			return fmt.Errorf("%w, want %s", err, brief(s.Error))
		}
	case err != nil:
		return err
	case s.Error != nil:
		return fmt.Errorf("the result is %s, want the error %s", brief(got), brief(s.Error))
	}
	if s.Save != "" {
		v[s.Save] = got
	}
	if s.Want == nil {
		return nil
	}
	var want any
	if err := decode(s.Want, &want); err != nil {
		return err
	}
	return match("result", v.expand(want), got)
}

func (e *execution) take(ctx context.Context, s step, v variables) (any, error) {
	args := v.expand(s.request).(object)
	name, count := fmt.Sprint(args["name"]), max(integer(args["count"]), 1)
	switch args["op"] {
	case "http":
		var body []byte
		if args["body"] != nil {
			body, _ = json.Marshal(args["body"]) // it was decoded from JSON
		}
		return e.nodes.ask(ctx, fmt.Sprint(args["request"]), string(body))
	case "lease":
		return nil, e.nodes.moveLease(ctx, fmt.Sprint(args["tenant"]), integer(args["store"]))
	case "receivers":
		return e.proxies.usage.receivers(), nil
	case "fault":
		// An earlier fault may have cost the client its socket, and this one is also meant for a request on a socket.
		if err := e.awaitSocket(ctx, "db", v); err != nil {
			return nil, err
		}
		return nil, e.proxies.add(args)
	case "heal":
		return nil, e.proxies.heal()
	case "deliver":
		return nil, e.proxies.deliver(ctx)
	case "repeat":
		var err error
		for i := 1; i <= count && err == nil; i++ {
			err = e.steps(ctx, s.Steps, v.at(i))
		}
		return nil, err
	case "parallel":
		return nil, e.parallel(ctx, s.Steps, count, v)
	case "value":
		return args["value"], nil
	case "signal":
		return number(e.counters.add(name, 1)), nil
	case "await":
		return number(e.counters.await(ctx, name, count)), context.Cause(ctx)
	case "connect":
		if _, err := e.call(ctx, s, e.connect, v); err != nil {
			return nil, err
		}
		err := e.awaitSocket(ctx, args["as"], v)
		if args["as"] != "db" && errors.As(err, new(clientError)) {
			e.proxies.usage.excuse() // the case has made a client that the cluster does not accept
			return nil, nil
		}
		return nil, err
	case "return", "throw", "rethrow":
		_, err := e.call(ctx, s, object{"on": "${callback}"}, v)
		if err == nil {
			err = errLeft
		}
		return nil, err
	case "get", "get_json", "get_many", "put", "put_json", "delete", "add", "scan", "call", "run", "map", "query", "watch", "lock":
		return e.call(ctx, s, object{"on": "${on}", "keyspace": "${ks}"}, v)
	}
	return e.call(ctx, s, object{"on": "${on}"}, v)
}

// awaitSocket lets a client read a key until it does so on a socket, if the proxies pass sockets on.
func (e *execution) awaitSocket(ctx context.Context, client any, v variables) error {
	key := fmt.Sprint(probeKey, e.counters.add(probeKey, 1))
	for e.proxies.sockets {
		if _, err := e.take(ctx, step{request: object{"op": "get", "on": client, "key": key}}, v); err != nil {
			return err
		}
		if e.proxies.usage.probed(key) {
			break
		}
		if !pause(ctx) {
			return fmt.Errorf("the client does not use a socket: %w", context.Cause(ctx))
		}
	}
	return nil
}

func (e *execution) parallel(ctx context.Context, steps []step, count int, v variables) error {
	var wg sync.WaitGroup
	for i := range count {
		for _, s := range steps {
			wg.Go(func() {
				if err := e.steps(ctx, []step{s}, v.at(i+1)); err != nil {
					e.fail(err)
				}
			})
		}
	}
	wg.Wait()
	return context.Cause(ctx)
}

// call sends a step to the driver, and serves its callbacks.
func (e *execution) call(ctx context.Context, s step, defaults object, v variables) (any, error) {
	request, outer := maps.Clone(defaults), maps.Clone(v)
	maps.Copy(request, s.request)
	maps.DeleteFunc(request, func(_ string, value any) bool { return value == nil })
	var runs atomic.Int32
	return e.driver.call(ctx, v.expand(request).(object), func(m message) {
		v := outer.with("callback", m.Callback).with("run", number(int(runs.Add(1))))
		if m.Job != nil {
			v["job"] = m.Job
		} else {
			v["on"] = m.Callback
		}
		err := e.steps(ctx, s.Steps, v)
		if err == nil {
			_, err = e.take(ctx, step{request: object{"op": "return"}}, v)
		} else if m.Job == nil && errors.As(err, new(clientError)) {
			_, err = e.take(ctx, step{request: object{"op": "rethrow"}}, v)
		}
		if !errors.Is(err, errLeft) {
			e.fail(fmt.Errorf("run %s of the callback: %v", v["run"], err)) // not wrapped, so that no step can expect it
		}
	})
}

// counters let the concurrent parts of a case wait for each other.
type counters struct{ byName sync.Map }

func (c *counters) add(name string, n int) int {
	counter, _ := c.byName.LoadOrStore(name, new(atomic.Int64))
	return int(counter.(*atomic.Int64).Add(int64(n)))
}

// await returns a counter once it has reached a value, or ctx has ended.
func (c *counters) await(ctx context.Context, name string, least int) int {
	for {
		if n := c.add(name, 0); n >= least || !pause(ctx) {
			return n
		}
	}
}

// pause waits between two checks of a condition, and reports whether the case goes on.
func pause(ctx context.Context) bool {
	time.Sleep(20 * time.Millisecond)
	return ctx.Err() == nil
}
