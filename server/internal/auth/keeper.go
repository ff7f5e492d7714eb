package auth

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/auth/policy"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// The records of the system keyspace. Each write changes all, on the condition that the last is what it was.
var (
	policyKey = kvclient.SystemLayout.Encode([]byte("secret/auth/policy"))
	writesKey = kvclient.SystemLayout.Encode([]byte("secret/auth/writes")) // the number of writes, 8 bytes
)

// policyKeys are the records of the policy, each of which is filled before the next. The third has what removals can add
// to a policy that has reached its limit.
var policyKeys = [][]byte{policyKey, slices.Concat(policyKey, []byte("/1")), slices.Concat(policyKey, []byte("/2"))}

// Records is access to the system keyspace.
type Records interface {
	Scan(ctx context.Context, span keys.Span) ([]placement.Record, error)
	Write(ctx context.Context, key []byte, w *locuspb.WriteRequest) (more bool, err error)
}

// Driver is the placement driver that runs on this node.
type Driver interface {
	// TermCondition holds for as long as no other driver has started.
	TermCondition() (*locuspb.Condition, error)
	Nodes() ([]*locuspb.NodeInfo, error)
}

// KeeperConfig holds the dependencies of a Keeper.
type KeeperConfig struct {
	Records Records
	Local   *Authority
	Now     func() hlc.Timestamp
	Gate    *version.Gate
	// AskForHeartbeats makes all nodes report soon. It must not block.
	AskForHeartbeats func()
}

// Keeper changes the stored policy, and sends it to the nodes. It is used only on the node that runs the placement driver,
// and each write has the driver's term as a condition, so the policy is read only once in a term.
type Keeper struct {
	KeeperConfig
	lock  chan struct{}           // held while the records are read or written
	loads chan *locuspb.Condition // asks Run to read the records for a term

	mu struct {
		sync.Mutex
		stored  stored
		reports map[uint64]report // by store
	}
}

// stored is what the records have.
type stored struct {
	term   []byte // in which they were read; nil: they must be read
	policy *policy.Policy
	writes []byte // nil: the records don't exist
	// unsettled says that a write has failed, and may still take effect.
	unsettled bool
}

// NewKeeper returns a keeper. Its owner must call Run.
func NewKeeper(c KeeperConfig) *Keeper {
	k := &Keeper{KeeperConfig: c, lock: make(chan struct{}, 1), loads: make(chan *locuspb.Condition, 1)}
	k.mu.reports = make(map[uint64]report)
	return k
}

// Run reads the records when a heartbeat has asked for that, until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case term := <-k.loads:
			attempt, cancel := context.WithTimeout(ctx, kvclient.WriteTimeout)
			_, err := k.load(attempt, term)
			cancel()
			if err != nil { // the next heartbeat asks again
				k.Local.Log.Debug("reading the users and grants failed", "error", err)
			} else if k.Local.NodeName != "" { // nodes that have just started may be waiting
				k.AskForHeartbeats()
			}
		}
	}
}

// Policy returns the stored policy.
func (k *Keeper) Policy(ctx context.Context, d Driver) (*policy.Policy, error) {
	term, err := d.TermCondition()
	if err != nil {
		return nil, err
	}
	return k.load(ctx, term)
}

// Change applies a request, and waits until the nodes that are up enforce the result.
func (k *Keeper) Change(ctx context.Context, d Driver, req *authpb.ChangeRequest) (*authpb.ChangeResponse, error) {
	term, err := d.TermCondition()
	if err != nil {
		return nil, err
	}
	var unready error
	if policy.Enables(req) {
		unready = k.checkMembers(ctx, d)
	}
	var next *policy.Policy
	err = k.withRecords(ctx, term, func(s stored) (err error) {
		if next, err = policy.Apply(s.policy, req, k.Now(), k.Local.NodeName, policy.MaxBytes(k.Gate.Version())); err != nil || next == s.policy {
			return err
		}
		if unready != nil && !s.policy.Enabled() {
			return unready
		}
		return k.write(ctx, term, s, next)
	})
	if err != nil {
		return nil, err
	}
	pending, err := k.awaitNodes(ctx, d, next)
	if err != nil {
		return nil, &api.RetryError{Reason: "the placement driver has moved before the nodes confirmed the change"}
	}
	return &authpb.ChangeResponse{Revision: next.Revision(), Pending: pending, Tokens: createdTokens(next, req)}, nil
}

func createdTokens(p *policy.Policy, req *authpb.ChangeRequest) (created []*authpb.Token) {
	for _, op := range req.Operations {
		if hash := cmp.Or(op.GetCreateToken(), op.GetCreateMonitorToken()).GetHash(); len(hash) == len(api.TokenHash{}) {
			if t, ok := p.Token(api.TokenHash(hash)); ok {
				created = append(created, t.Public)
			}
		}
	}
	return created
}

func (k *Keeper) load(ctx context.Context, term *locuspb.Condition) (p *policy.Policy, err error) {
	err = k.withRecords(ctx, term, func(s stored) error {
		p = s.policy
		return nil
	})
	return p, err
}

// withRecords calls f with the current records, while it holds the lock.
func (k *Keeper) withRecords(ctx context.Context, term *locuspb.Condition, f func(stored) error) error {
	select {
	case k.lock <- struct{}{}:
		defer func() { <-k.lock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !bytes.Equal(k.cached().term, term.Value) {
		if err := k.read(ctx, term); err != nil {
			return err
		}
	}
	return f(k.cached())
}

// read reads the records. After a failed write it writes them again, which keeps that write from taking effect later,
// unnoticed.
//
// Rule U14: The stored policy is never older than the driver's own copy.
// If the recovery of a lost majority has rolled the records back, read replaces them with this node's own copy. The first
// policy of a new cluster reaches the records in the same way.
//
// Without it: "locus recover" rolls the system range back, and the next change sends a removed user to all nodes.
//
// Tests: TestU14RecoveryBringsNoUserBack.
func (k *Keeper) read(ctx context.Context, term *locuspb.Condition) error {
	records, err := k.Records.Scan(ctx, keys.Span{Start: policyKey, End: keys.Next(writesKey)})
	if err != nil {
		return err
	}
	s := stored{term: term.Value}
	var encoded []byte
	for _, r := range records {
		if bytes.HasPrefix(r.Key, policyKey) {
			encoded = append(encoded, r.Value...)
		} else if bytes.Equal(r.Key, writesKey) {
			s.writes = r.Value
		}
	}
	if s.policy, err = policy.Decode(encoded); err != nil {
		return err
	}
	if own := k.Local.Policy(); own != nil && own.Revision() > s.policy.Revision() {
		return k.write(ctx, term, s, own)
	}
	if k.cached().unsettled {
		return k.write(ctx, term, s, s.policy)
	}
	k.cache(s)
	return nil
}

// write replaces the records s.
func (k *Keeper) write(ctx context.Context, term *locuspb.Condition, s stored, next *policy.Policy) error {
	unchanged, count := &locuspb.Condition{Key: writesKey}, uint64(0)
	if s.writes != nil {
		if len(s.writes) != 8 {
			return fmt.Errorf("the record %q has %d bytes, not 8", writesKey, len(s.writes))
		}
		unchanged.Kind = locuspb.Condition_VALUE
		unchanged.Value = s.writes
		count = binary.BigEndian.Uint64(s.writes)
	}
	writes := binary.BigEndian.AppendUint64(nil, count+1)
	var mutations []*locuspb.Mutation
	rest := next.Encoded()
	for _, key := range policyKeys {
		n := min(len(rest), keys.MaxValueLen)
		mutations, rest = append(mutations, &locuspb.Mutation{Key: key, Value: rest[:n], Delete: n == 0}), rest[n:]
	}
	_, err := k.Records.Write(ctx, policyKey, &locuspb.WriteRequest{
		Mutations:  append(mutations, &locuspb.Mutation{Key: writesKey, Value: writes}),
		Conditions: []*locuspb.Condition{term, unchanged},
	})
	if err == nil {
		k.cache(stored{term: term.Value, policy: next, writes: writes})
		return nil
	}
	k.cache(stored{unsettled: true})
	switch failed, ok := errors.AsType[*api.ConditionError](err); {
	case !ok:
		return err
	case bytes.Equal(failed.Key, term.Key):
		return &api.NotDriverError{}
	}
	return &api.RetryError{Reason: "an earlier change of the users has just taken effect"}
}

func (k *Keeper) cached() stored {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.stored
}

func (k *Keeper) cache(s stored) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.stored = s
}
