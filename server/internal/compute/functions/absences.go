package functions

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// missingKeyspaces briefly caches which keyspaces don't exist. A function that names an unknown one can't wait for a
// lookup at the placement driver, because that would block all writes to the range. So the call fails with a retryable
// error until the driver has answered. A node that has just started knows no keyspaces.
type missingKeyspaces struct {
	// refetch asks the driver for the keyspaces.
	refetch func(context.Context) error
	life    context.Context
	now     func() time.Time

	mu     sync.Mutex
	absent map[string]time.Time // when the driver did not know them
	asking map[string]bool
}

// AbsentFor is how long the driver's answer is cached.
const AbsentFor = time.Second

// maxAbsences bounds the cached names, which come from user errors.
const maxAbsences = 1000

// of returns the error for a call to a keyspace that this node does not know.
func (a *missingKeyspaces) of(name string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if at, ok := a.absent[name]; ok && a.now().Sub(at) < AbsentFor {
		// The caller has usually got the RetryError below before. Only a function's error tells it that this is the outcome of
		// all attempts.
		return &api.FunctionError{Message: fmt.Sprintf("a call was sent to keyspace %q, which does not exist", name)}
	}
	if !a.asking[name] && len(a.asking) < maxAbsences {
		if a.asking == nil {
			a.asking = make(map[string]bool)
		}
		a.asking[name] = true
		go a.ask(name)
	}
	return &api.RetryError{Reason: fmt.Sprintf("the node is looking up keyspace %q", name)}
}

func (a *missingKeyspaces) ask(name string) {
	ctx, cancel := context.WithTimeout(a.life, kvclient.DefaultTimeout)
	defer cancel()
	err := a.refetch(ctx)
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.asking, name)
	if err != nil {
		return
	}
	if a.absent == nil || len(a.absent) >= maxAbsences {
		a.absent = make(map[string]time.Time)
	}
	a.absent[name] = a.now()
}
