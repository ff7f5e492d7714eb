//go:build integration

package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
)

// driver is the process that calls a client in one case.
type driver struct {
	input    io.Writer
	mu       sync.Mutex
	requests []request // by id
}

type request struct {
	answer   chan message
	callback func(message)
}

// message is a line of a driver's output.
type message struct {
	ID       int
	Result   any
	Error    clientError
	Callback string
	Job      any
}

// clientError is an error that a client has returned, as opposed to a failure of the case.
type clientError object

func (e clientError) Error() string { return "the client has returned the error " + brief(e) }

// startDriver starts a process, and calls fail when its output ends or is malformed.
func startDriver(t *testing.T, command []string, fail func(error)) *driver {
	process := exec.CommandContext(t.Context(), command[0], command[1:]...)
	process.Env, process.Stderr = cluster.Environment(), t.Output()
	input, err := process.StdinPipe()
	require.NoError(t, err)
	output, err := process.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, process.Start())

	d := &driver{input: input}
	var wg sync.WaitGroup
	wg.Go(func() {
		fail(fmt.Errorf("reading from the driver: %w", d.read(output, &wg)))
		_ = process.Wait() // the end of the test kills it
	})
	t.Cleanup(wg.Wait)
	return d
}

func (d *driver) read(output io.Reader, callbacks *sync.WaitGroup) error {
	lines := json.NewDecoder(output)
	lines.UseNumber()
	for {
		var m message
		if err := lines.Decode(&m); err != nil {
			return err
		}
		d.mu.Lock()
		r := d.requests[m.ID]
		d.mu.Unlock()
		if m.Callback == "" {
			r.answer <- m
		} else {
			callbacks.Go(func() { r.callback(m) })
		}
	}
}

// call sends a request, to which it adds the id, and waits for its answer.
func (d *driver) call(ctx context.Context, fields object, callback func(message)) (any, error) {
	r := request{make(chan message, 1), callback}
	d.mu.Lock()
	fields["id"], d.requests = len(d.requests), append(d.requests, r)
	d.mu.Unlock()
	if err := json.NewEncoder(d.input).Encode(fields); err != nil { // an os.File does not interleave concurrent writes
		return nil, err
	}
	select {
	case m := <-r.answer:
		if m.Error != nil {
			return nil, m.Error
		}
		return m.Result, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
