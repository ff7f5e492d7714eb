package functions

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

const (
	// maxAccounts bounds the function versions with an account of their own, and so the metrics' labels. All others
	// share one.
	maxAccounts = 1000
	// maxRangeAccounts bounds the ranges with an account of their own for one version. All others are counted as range
	// 0.
	maxRangeAccounts = 1024
	// otherFunctions is the name of the shared account of all other functions. No function can have this name.
	otherFunctions = "(other)"
)

// failure is a kind of error, for the counters.
type failure int

// The kinds of errors, by name in failureNames.
const (
	failedByFunction failure = iota
	failedByTrap
	failedByFuel
	failedByLimit
	failedByPermission
	failedByGroup
	failedByArgument
	failedByTime
	failedOtherwise
	failures
)

// failureNames are the kinds as users and metrics see them.
var failureNames = [failures]string{
	"function", "trap", "fuel", "limit", "permission", "group", "argument", "deadline", "other",
}

// trapCode is the code of a *api.FunctionError with which the host reports a guest crash.
const trapCode = -1

func failureOf(err error) failure {
	switch api.CodeOf(err) {
	case api.CodeFunction:
		if own, ok := errors.AsType[*api.FunctionError](err); ok && own.Code == trapCode {
			return failedByTrap
		}
		return failedByFunction
	case api.CodeFuelExhausted:
		return failedByFuel
	case api.CodeLimit:
		return failedByLimit
	case api.CodePermission:
		return failedByPermission
	case api.CodeNotOneGroup:
		return failedByGroup
	case api.CodeInvalidArgument:
		return failedByArgument
	case api.CodeDeadline:
		return failedByTime
	}
	return failedOtherwise
}

// Usage is what a call, a run, or a part of a run used.
type Usage struct {
	RangeID                      ids.RangeID // 0: it ran on no range
	Part                         bool        // a part of a run; the run itself is counted by its gateway
	Discarded                    bool        // the work is repeated: its resources count, but not as a call or a part
	LeftHome                     string      // why the call of a procedure or a view has not finished at home
	Err                          error
	Fuel                         uint64
	Time                         time.Duration
	RecordsRead, BytesRead       uint64
	recordsWritten, bytesWritten uint64
}

// account adds up usage.
type account struct {
	calls, parts, fuel, nanoseconds                      atomic.Uint64
	recordsRead, bytesRead, recordsWritten, bytesWritten atomic.Uint64
	errors                                               [failures]atomic.Uint64
	leftHome                                             sync.Map // Usage.LeftHome to *atomic.Uint64
}

func (a *account) add(u *Usage) {
	switch {
	case u.Discarded:
	case u.Part:
		a.parts.Add(1)
	default:
		a.calls.Add(1)
		if u.LeftHome != "" {
			n, _ := a.leftHome.LoadOrStore(u.LeftHome, new(atomic.Uint64))
			n.(*atomic.Uint64).Add(1)
		}
	}
	if u.Err != nil && !u.Discarded {
		a.errors[failureOf(u.Err)].Add(1)
	}
	a.fuel.Add(u.Fuel)
	a.nanoseconds.Add(uint64(u.Time.Nanoseconds()))
	a.recordsRead.Add(u.RecordsRead)
	a.bytesRead.Add(u.BytesRead)
	a.recordsWritten.Add(u.recordsWritten)
	a.bytesWritten.Add(u.bytesWritten)
}

func (a *account) stats(v functionVersion, id ids.RangeID) *locuspb.FunctionStats {
	out := &locuspb.FunctionStats{
		Name: v.name, Version: v.version, RangeId: uint64(id), Calls: a.calls.Load(), Parts: a.parts.Load(), Fuel: a.fuel.Load(),
		Nanoseconds: a.nanoseconds.Load(), RecordsRead: a.recordsRead.Load(), BytesRead: a.bytesRead.Load(),
		RecordsWritten: a.recordsWritten.Load(), BytesWritten: a.bytesWritten.Load(), LeftHome: map[string]uint64{},
	}
	for reason, n := range a.leftHome.Range {
		out.LeftHome[reason.(string)] = n.(*atomic.Uint64).Load()
	}
	for kind := range a.errors {
		if n := a.errors[kind].Load(); n > 0 {
			if out.Errors == nil {
				out.Errors = make(map[string]uint64)
			}
			out.Errors[failureNames[kind]] = n
		}
	}
	return out
}

// functionAccount is the usage of a function version, in total and by range.
type functionAccount struct {
	total account
	last  atomic.Int64 // the Unix time of the latest usage, in seconds
	mu    sync.RWMutex
	on    map[ids.RangeID]*account
}

// accounts add up what functions have used on this node since it started.
type accounts struct {
	// registered reports whether a version is still registered. When there are too many accounts, those of other
	// versions are deleted.
	registered func(functionVersion) bool

	mu sync.RWMutex
	by map[functionVersion]*functionAccount
	// misses counts the usages for which there was no room. Only one in maxAccounts looks for accounts to delete.
	misses int
}

func newAccounts(registered func(functionVersion) bool) *accounts {
	return &accounts{registered: registered, by: make(map[functionVersion]*functionAccount)}
}

// Account records the usage of a version that the caller has resolved.
func (f *Manager) Account(name string, version uint32, u *Usage) {
	f.accounts.add(functionVersion{name, version}, u)
}

// add adds the usage of a function. The caller has resolved v, so unknown names create no accounts.
func (a *accounts) add(v functionVersion, u *Usage) {
	f := a.of(v)
	f.last.Store(time.Now().Unix())
	f.of(u.RangeID).add(u)
	if u.Part { // the gateway counts the error of the whole run
		whole := *u
		whole.Err = nil
		u = &whole
	}
	f.total.add(u)
}

// usedLately reports whether an account has got some usage in the last usedWithin.
func (a *accounts) usedLately(v functionVersion) bool {
	a.mu.RLock()
	defer a.mu.RUnlock()
	f := a.by[v]
	return f != nil && time.Since(time.Unix(f.last.Load(), 0)) < usedWithin
}

func (a *accounts) of(v functionVersion) *functionAccount {
	a.mu.RLock()
	f := a.by[v]
	a.mu.RUnlock()
	if f != nil {
		return f
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.by[v] == nil && len(a.by) >= maxAccounts {
		a.misses++
		if a.misses%maxAccounts == 1 {
			maps.DeleteFunc(a.by, func(x functionVersion, _ *functionAccount) bool { return x.name != otherFunctions && !a.registered(x) })
		}
		if len(a.by) >= maxAccounts {
			v = functionVersion{name: otherFunctions}
		} else {
			a.misses = 0
		}
	}
	if a.by[v] == nil {
		a.by[v] = &functionAccount{on: make(map[ids.RangeID]*account)}
	}
	return a.by[v]
}

func (f *functionAccount) of(id ids.RangeID) *account {
	f.mu.RLock()
	r := f.on[id]
	f.mu.RUnlock()
	if r != nil {
		return r
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.on[id] == nil && len(f.on) >= maxRangeAccounts {
		id = 0
	}
	if f.on[id] == nil {
		f.on[id] = &account{}
	}
	return f.on[id]
}

// stats returns the accounts of one function, or of all if name is empty, in no particular order.
func (a *accounts) stats(name string, byRange bool) (out []*locuspb.FunctionStats) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	for v, f := range a.by {
		switch {
		case name != "" && v.name != name:
		case !byRange:
			out = append(out, f.total.stats(v, 0))
		default:
			f.mu.RLock()
			for id, r := range f.on {
				out = append(out, r.stats(v, id))
			}
			f.mu.RUnlock()
		}
	}
	return out
}
