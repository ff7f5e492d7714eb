package auth

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"log/slog"
	"math/big"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

var epoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func enable(user string) *authpb.Operation {
	return &authpb.Operation{User: user, Kind: &authpb.Operation_Enable{Enable: &authpb.Enable{}}}
}

func create(user string) *authpb.Operation {
	return &authpb.Operation{User: user, Kind: &authpb.Operation_CreateUser{CreateUser: &authpb.CreateUser{}}}
}

func remove(user string) *authpb.Operation {
	return &authpb.Operation{User: user, Kind: &authpb.Operation_RemoveUser{RemoveUser: &authpb.RemoveUser{}}}
}

func request(ops ...*authpb.Operation) *authpb.ChangeRequest {
	return &authpb.ChangeRequest{Id: rand.Uint64() | 1, Operations: ops}
}

// changed applies operations to a policy; nil is that of a new cluster.
func changed(t *testing.T, p *policy.Policy, ops ...*authpb.Operation) *policy.Policy {
	var err error
	if p == nil {
		p, err = policy.Decode(nil)
		require.NoError(t, err)
	}
	p, err = policy.Apply(p, request(ops...), hlc.FromTime(epoch), "node", policy.MaxBytes(version.Sharing))
	require.NoError(t, err)
	return p
}

// fullDisk fails all new files while it is full.
type fullDisk struct {
	vfs.FS
	full bool
}

func (d *fullDisk) Create(name string) (vfs.File, error) {
	if d.full {
		return nil, errors.New("no space left on device")
	}
	return d.FS.Create(name)
}

func testConfig(t *testing.T) Config {
	return Config{
		FS: vfs.OS(), Path: t.TempDir() + "/AUTH", Predates: true, NodeName: "node", Now: func() time.Time { return epoch }, Log: slog.New(slog.DiscardHandler),
	}
}

func open(t *testing.T, c Config, p *policy.Policy) *Authority {
	a, err := Open(c)
	require.NoError(t, err)
	if p != nil {
		_, err = a.Apply(p.Encoded())
		require.NoError(t, err)
	}
	return a
}

func certificate(name string) Credentials {
	return Credentials{Certificate: &x509.Certificate{Subject: pkix.Name{CommonName: name}, SerialNumber: big.NewInt(1), NotAfter: epoch.AddDate(1, 0, 0)}}
}

func refusal(a *Authority, c Credentials) error {
	_, err := a.Authenticate(c)
	return err
}

func TestU5ReportsOnlyWhatIsDurable(t *testing.T) {
	c := testConfig(t)
	disk := &fullDisk{FS: c.FS}
	c.FS = disk
	first := changed(t, nil, enable("root"), create("alice"))
	second := changed(t, first, remove("alice"))
	a := open(t, c, first)

	disk.full = true
	saved, err := a.Apply(second.Encoded())
	require.NoError(t, err)
	require.False(t, saved)
	require.Equal(t, first.Revision(), a.Report().Revision)
	require.ErrorIs(t, refusal(a, certificate("alice")), api.ErrPermission, "it is enforced nevertheless")

	disk.full = false
	saved, err = a.Apply(first.Encoded()) // late, from a driver that was replaced
	require.NoError(t, err)
	require.True(t, saved)
	require.Equal(t, second.Revision(), a.Report().Revision)
	c.Predates = false
	require.ErrorIs(t, refusal(open(t, c, nil), certificate("alice")), api.ErrPermission, "after a restart")
}

func TestU5DamagedCopyServesNoUser(t *testing.T) {
	p := changed(t, nil, enable("root"))
	for name, damage := range map[string]func(c Config, content []byte) error{
		"missing":   func(c Config, _ []byte) error { return c.FS.Remove(c.Path) },
		"empty":     func(c Config, _ []byte) error { return vfs.WriteFile(c.FS, c.Path, nil) },
		"truncated": func(c Config, b []byte) error { return vfs.WriteFile(c.FS, c.Path, b[:len(fileHeader)+4]) },
		"altered":   func(c Config, b []byte) error { b[len(b)-6] ^= 1; return vfs.WriteFile(c.FS, c.Path, b) },
	} {
		c := testConfig(t)
		open(t, c, p)
		content, err := vfs.ReadFile(c.FS, c.Path)
		require.NoError(t, err)
		require.NoError(t, damage(c, content))
		c.Predates = false
		a := open(t, c, nil)
		require.True(t, a.Report().Missing, name)
		require.ErrorIs(t, refusal(a, certificate("root")), ErrNoPolicy, name)
		node := certificate("n1")
		node.Node = true
		require.NoError(t, refusal(a, node), name)

		_, err = a.Apply(p.Encoded())
		require.NoError(t, err)
		require.NoError(t, refusal(a, certificate("root")), name)
	}
}

func TestU8NodeThatStartsWaitsForTheDriver(t *testing.T) {
	a := open(t, testConfig(t), changed(t, nil, enable("root")))
	a.AwaitConfirmation()
	require.ErrorIs(t, refusal(a, certificate("root")), ErrNoPolicy)
	a.Confirm()
	require.NoError(t, refusal(a, certificate("root")))
}

func TestU6NodeWithoutNodeNameStops(t *testing.T) {
	c := testConfig(t)
	c.NodeName = "other"
	_, err := open(t, c, nil).Apply(changed(t, nil, enable("root")).Encoded())
	require.ErrorContains(t, err, "--tls-node-name node")
	c.Predates = false
	_, err = Open(c)
	require.ErrorContains(t, err, "--tls-node-name node")
}

func TestU12DelegationNeedsANodeCertificate(t *testing.T) {
	a := open(t, testConfig(t), nil)
	node := certificate("n1")
	node.Node = true
	through := func(shown Credentials, token string) Credentials { shown.Token = token; return shown }
	alice, err := a.Authenticate(certificate("alice"))
	require.NoError(t, err)
	before := alice.Delegation()
	require.NoError(t, refusal(a, through(node, before)))
	ctx, stop := alice.Watch(context.Background())
	defer stop()

	_, err = a.Apply(changed(t, nil, enable("root"), create("alice")).Encoded())
	require.NoError(t, err)
	require.Error(t, Revoked(ctx), "what began before has lost permissions")
	require.ErrorIs(t, refusal(a, through(node, before)), api.ErrPermission)
	frontend, err := a.Authenticate(through(node, alice.Delegation()))
	require.NoError(t, err)
	require.Equal(t, "alice", frontend.Name())
	require.ErrorIs(t, frontend.RequireAdmin(), api.ErrPermission)
	require.ErrorIs(t, refusal(a, through(certificate("root"), alice.Delegation())), api.ErrPermission)
	require.ErrorIs(t, refusal(a, certificate(policy.NodePrefix+"n1")), api.ErrPermission, "a name makes no node")
}

// With another user's session, a caller could read the stored results of its commands, or take its next number, so that
// the owner's command would count as a duplicate and be lost.
func TestU13SessionsBelongToUsers(t *testing.T) {
	c, now := testConfig(t), epoch
	c.Now = func() time.Time { return now }
	a := open(t, c, nil)
	id := []byte("0123456789abcdef")
	effective := func(user string, id []byte, firstAttempt time.Time) []byte {
		caller, err := a.Authenticate(certificate(user))
		require.NoError(t, err)
		req := &locuspb.Request{Session: &locuspb.Session{Id: id, FirstAttempt: uint64(hlc.FromTime(firstAttempt))}}
		caller.BindSessions(req)
		return req.Session.Id
	}
	require.Equal(t, id, effective("alice", id, now))
	_, err := a.Apply(changed(t, nil, enable("root"), create("alice"), create("bob")).Encoded())
	require.NoError(t, err)
	now = now.Add(time.Hour)
	require.Equal(t, id, effective("alice", id, epoch), "a retry is the same command as before")

	bound := effective("alice", id, now)
	require.NotEqual(t, id, bound)
	require.Equal(t, id[clientIDLen:], bound[clientIDLen:])
	now = now.Add(time.Hour)
	require.Equal(t, bound, effective("alice", id, now))
	for _, firstAttempt := range []time.Time{epoch, now} {
		require.NotEqual(t, bound, effective("bob", id, firstAttempt))
		require.NotEqual(t, bound, effective("bob", bound, firstAttempt))
	}
	alice, err := a.Authenticate(certificate("alice"))
	require.NoError(t, err)
	release := &locuspb.ReleaseSessionsRequest{Sessions: []*locuspb.ReleasedSession{{Id: id}}}
	alice.BindSessions(&locuspb.Request{Op: &locuspb.Request_ReleaseSessions{ReleaseSessions: release}})
	require.Len(t, release.Sessions, 1)
	require.Equal(t, bound, release.Sessions[0].Id)
}

func TestBudget(t *testing.T) {
	b := &budget{limits: policy.Limits{Requests: 4, Fuel: 100}}
	now := time.Hour
	for range 4 {
		require.Zero(t, b.takeRequest(now))
	}
	require.Equal(t, 250*time.Millisecond, b.takeRequest(now))
	require.Equal(t, 250*time.Millisecond, b.takeRequest(now), "a refusal costs nothing")
	require.Zero(t, b.takeRequest(now+250*time.Millisecond))

	b.chargeFuel(now, 100)
	require.LessOrEqual(t, b.fuelWait(now), time.Duration(0))
	b.chargeFuel(now, 250)
	require.Equal(t, 2500*time.Millisecond, b.fuelWait(now))
	b.chargeFuel(now, 1<<63)
	require.Equal(t, maxDebt-burst, b.fuelWait(now))
}
