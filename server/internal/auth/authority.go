package auth

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/auth/audit"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

// fileHeader begins the file AUTH. The policy and a CRC32C of both follow.
const fileHeader = "locus auth 1\n"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Config holds the dependencies of an Authority.
type Config struct {
	FS   vfs.FS
	Path string
	// Predates says that the data directory is new, or from before the cluster could have users. Its file is created.
	Predates bool
	NodeName string // --tls-node-name; empty without TLS
	Now      func() time.Time
	Audit    *audit.Log // may be nil
	Log      *slog.Logger
}

// Authority is a node's copy of the policy, with the state of its callers. It is safe for concurrent use.
//
// Rule U5: A node reports only the policy that it has on disk.
// A node enforces a new policy at once, syncs it to its file AUTH, and then reports the revision. A change returns when
// all nodes that are up have reported, or after two seconds, and names the others (Keeper.awaitNodes). A node whose
// file is damaged or missing serves only node certificates until it receives the policy again. A node never goes back
// to an earlier revision.
//
// Without it: a node confirms that permissions are on, crashes, starts without reaching the placement driver, and
// serves everybody.
//
// Tests: TestU5ReportsOnlyWhatIsDurable, TestU5DamagedCopyServesNoUser.
//
// Rule U8: Requests do not wait for the placement driver.
// A node that is cut off applies the policy that it has. If it is also cut off from the other replicas, it loses its
// leases and can serve only stale reads. Tokens with a short life bound the rest. Only a node that has just started
// waits for the driver, for up to five seconds.
//
// Without it: the system range loses its quorum, and all data is refused.
//
// Tests: TestU8NodeThatStartsWaitsForTheDriver; in internal/suites/permissions, TestU8NodesDecideWithoutTheDriver.
type Authority struct {
	Config
	current atomic.Pointer[policy.Policy] // nil while the file is damaged

	catchingUp       atomic.Bool
	refused, limited atomic.Uint64

	applying sync.Mutex                    // held by Apply
	durable  atomic.Pointer[policy.Policy] // what the file has, or nil
	failure  string                        // the last error of writing the file; guarded by applying

	mu struct {
		sync.Mutex
		watches map[*watch]struct{} // one for each open stream
		budgets map[string]*budget  // by name, for users with limits
	}
}

// Open reads the node's copy of the policy. If that is damaged or missing, the node serves no user until it gets the
// policy again (rule U5).
func Open(c Config) (*Authority, error) {
	a := &Authority{Config: c}
	a.mu.watches, a.mu.budgets = make(map[*watch]struct{}), make(map[string]*budget)
	p, err := a.read()
	switch {
	case c.Predates && (err != nil || p.Revision() != 0):
		_, err := a.Apply(nil)
		return a, err
	case err != nil:
		c.Log.Warn("this node's copy of the users and grants can't be read; it serves no client until the placement driver sends another",
			"file", c.Path, "error", err)
		return a, nil
	}
	if err := p.CheckNode(c.NodeName); err != nil {
		return nil, err
	}
	a.durable.Store(p)
	a.install(p)
	return a, nil
}

func (a *Authority) read() (*policy.Policy, error) {
	b, err := vfs.ReadFile(a.FS, a.Path)
	if err != nil {
		return nil, err
	}
	end := len(b) - crc32.Size
	if end < len(fileHeader) || !bytes.HasPrefix(b, []byte(fileHeader)) || crc32.Checksum(b[:end], castagnoli) != binary.BigEndian.Uint32(b[end:]) {
		return nil, fmt.Errorf("wrong header or checksum: %w", fs.ErrInvalid)
	}
	return policy.Decode(b[len(fileHeader):end])
}

// Apply enforces an encoded policy, unless the node has a later one, and ends the streams of callers that have lost a
// permission. It reports whether the policy has become durable. An error means that the node must stop.
func (a *Authority) Apply(encoded []byte) (saved bool, err error) {
	p, err := policy.Decode(encoded)
	if err != nil {
		return false, err
	}
	a.applying.Lock()
	defer a.applying.Unlock()
	if now := a.current.Load(); now != nil && now.Revision() >= p.Revision() {
		p = now
	} else if p.CheckNode(a.NodeName) == nil {
		a.install(p) // first, so that a disk that stalls or is full does not keep a revoked grant alive
	}
	return a.durable.Load() != p && a.save(p), p.CheckNode(a.NodeName)
}

// Begin is Apply for a node that joins or creates a cluster, and must not exist without the cluster's policy.
func (a *Authority) Begin(encoded []byte) error {
	if _, err := a.Apply(encoded); err != nil {
		return err
	}
	a.applying.Lock()
	defer a.applying.Unlock()
	if a.durable.Load() != a.current.Load() {
		return errors.New(a.failure)
	}
	return nil
}

// save writes the file. After a failure the node goes on reporting the previous revision, so it gets the policy again.
func (a *Authority) save(p *policy.Policy) bool {
	b := append([]byte(fileHeader), p.Encoded()...)
	err := vfs.WriteFile(a.FS, a.Path, binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)))
	if err == nil {
		a.durable.Store(p)
		a.failure = ""
	} else if a.failure != err.Error() {
		a.failure = err.Error()
		a.Log.Warn("saving the users and grants failed; after a restart, this node would first apply older ones", "error", err)
	}
	return err == nil
}

// install makes a policy the current one.
func (a *Authority) install(p *policy.Policy) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if was := a.current.Swap(p); was != nil {
		invariant.Check(was.Revision() < p.Revision(), "U5: revision %d of the policy replaces %d", p.Revision(), was.Revision())
	}
	for w := range a.mu.watches {
		w.review(p)
	}
	for name, b := range a.mu.budgets {
		if u := p.User(name); u == nil || u.Limits != b.limits {
			delete(a.mu.budgets, name)
		}
	}
}

// Report returns the part of a heartbeat that says which policy the node has on disk (rule U5).
func (a *Authority) Report() *locuspb.AuthReport {
	r := &locuspb.AuthReport{TlsNodeName: a.NodeName, Missing: true}
	if p := a.durable.Load(); p != nil {
		r.Revision, r.Missing = p.Revision(), false
	}
	return r
}

// startGrace is how long a node that starts waits for the changes that it may have missed, before it serves users.
const startGrace = 5 * time.Second

// AwaitConfirmation keeps users out until Confirm is called, for at most startGrace (rule U8). It does nothing on a node
// that can't enforce permissions.
func (a *Authority) AwaitConfirmation() {
	if a.NodeName != "" {
		a.catchingUp.Store(true)
		time.AfterFunc(startGrace, a.Confirm)
	}
}

// Confirm records that the driver has compared the node's policy with its own, and sent that if it was later.
func (a *Authority) Confirm() { a.catchingUp.Store(false) }

// Policy returns the current policy; nil if the node has none.
func (a *Authority) Policy() *policy.Policy { return a.current.Load() }

// AcceptsTokens reports whether a connection without a client certificate may be of any use.
func (a *Authority) AcceptsTokens() bool {
	p := a.current.Load()
	return a.NodeName != "" && (p == nil || p.Enabled())
}

// Usage returns the size of the policy, and its limit at a cluster version. Only administrators can add to it.
func (a *Authority) Usage(at version.Number) []share.Usage {
	size := 0
	if p := a.current.Load(); p != nil {
		size = len(p.Encoded())
	}
	return []share.Usage{{Name: "bytes of users, grants and tokens", Used: int64(size), Max: int64(policy.MaxBytes(at))}}
}

// Stats are the counters of an Authority since the node started.
type Stats struct {
	Enabled                         bool
	Refused, Limited, AuditFailures uint64
}

// Stats returns the counters.
func (a *Authority) Stats() Stats {
	p := a.current.Load()
	return Stats{Enabled: p != nil && p.Enabled(), Refused: a.refused.Load(), Limited: a.limited.Load(), AuditFailures: a.Audit.Failures()}
}
