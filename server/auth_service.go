package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/auth"
	"github.com/locuskv/locus/server/internal/auth/audit"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/auth/policy"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// authService implements the RPCs about users. Package auth does the work.
type authService struct {
	authpb.UnimplementedAuthServer
	n *node
}

func (s *authService) Change(ctx context.Context, req *authpb.ChangeRequest) (*authpb.ChangeResponse, error) {
	// The driver's node checks for the later version too, because a node of an earlier release forwards any grant.
	needs := policy.Needs(req)
	if err := s.n.gate.Refuse(needs); err != nil && (authorize.CallerOf(ctx) != nil || needs > version.Users) {
		return nil, err
	}
	if err := policy.CheckEnforced(s.n.authority.Policy(), req); err != nil {
		return nil, err
	}
	return heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(ctx context.Context, d *placement.Driver) (*authpb.ChangeResponse, error) {
			return s.n.keeper.Change(ctx, d, req)
		},
		func(ctx context.Context, conn grpc.ClientConnInterface) (*authpb.ChangeResponse, error) {
			return authpb.NewAuthClient(conn).Change(ctx, req)
		})
}

func (s *authService) GetPolicy(ctx context.Context, req *authpb.GetPolicyRequest) (*authpb.GetPolicyResponse, error) {
	if s.n.gate.Version() < version.Users && authorize.CallerOf(ctx) != nil { // the driver's release may not know the RPC
		return &authpb.GetPolicyResponse{}, nil
	}
	return heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(ctx context.Context, d *placement.Driver) (*authpb.GetPolicyResponse, error) {
			p, err := s.n.keeper.Policy(ctx, d)
			if err != nil {
				return nil, err
			}
			return &authpb.GetPolicyResponse{Policy: p.Public(s.n.authority.Now())}, nil
		},
		func(ctx context.Context, conn grpc.ClientConnInterface) (*authpb.GetPolicyResponse, error) {
			return authpb.NewAuthClient(conn).GetPolicy(ctx, req)
		})
}

func (s *authService) WhoAmI(ctx context.Context, _ *authpb.WhoAmIRequest) (*authpb.WhoAmIResponse, error) {
	resp := &authpb.WhoAmIResponse{Enabled: s.n.authority.Stats().Enabled}
	caller := authorize.CallerOf(ctx)
	if caller == nil {
		return resp, nil
	}
	u, err := caller.User()
	if err != nil {
		return nil, err
	}
	resp.Credential = caller.Credential()
	resp.User = &authpb.User{Name: api.Text(u.Name), Limits: &authpb.Limits{RequestsPerSecond: u.Limits.Requests, FuelPerSecond: u.Limits.Fuel}}
	for _, g := range u.Grants {
		resp.User.Grants = append(resp.User.Grants, api.GrantToProto(g))
	}
	return resp, nil
}

func (s *locusService) Audit(ctx context.Context, req *locuspb.AuditRequest) (*locuspb.AuditResponse, error) {
	return &locuspb.AuditResponse{}, authorize.Report(authorize.CallerOf(ctx), req)
}

// openAuthority opens the audit log and the node's copy of the users.
func (n *node) openAuthority(context.Context) (err error) {
	if n.auditLog, err = audit.Open(n.o.AuditLog, n.log); err != nil {
		return optionError("--audit-log", "%v", err)
	}
	n.authority, err = auth.Open(auth.Config{
		FS: n.dir.FS, Path: n.dir.File(datadir.AuthFile), Predates: n.dir.Fresh || n.dir.Format() < version.Users,
		NodeName: n.o.TLSNodeName, Audit: n.auditLog, Log: n.log, Now: n.clusterTime,
	})
	if err != nil {
		return optionError("--tls-node-name", "%v", err)
	}
	return nil
}

// checkFounder returns an error if a cluster that this node creates could not tell its nodes from its users.
func (o Options) checkFounder() error {
	if o.Insecure || o.TLSNodeName != "" {
		return nil
	}
	return optionError("--tls-node-name", "a new cluster enforces permissions, so give a DNS name that the certificates "+
		"of all nodes contain and no others, or use certificates from locus cert")
}

// beginPermissions saves the policy of a new cluster, before the node serves anybody.
//
// Crash: the directory is not complete yet, so no cluster exists without the policy.
func (n *node) beginPermissions() error {
	if err := n.o.checkFounder(); err != nil || n.o.Insecure {
		return err
	}
	first, err := policy.First(n.o.TLSNodeName)
	if err != nil {
		return err
	}
	return n.authority.Begin(first)
}

// clusterTime is the time by which tokens expire.
func (n *node) clusterTime() time.Time { return n.clock.Wall().Time() }

// hearPolicy acts on the part of a heartbeat's response that is about users.
func (n *node) hearPolicy(resp *locuspb.HeartbeatResponse) {
	if resp.AuthCompared {
		defer n.authority.Confirm()
	}
	if resp.AuthPolicy == nil {
		return
	}
	switch saved, err := n.authority.Apply(resp.AuthPolicy); {
	case err != nil:
		n.fail(fmt.Errorf("server: %w", err))
		go n.grpc.Stop() // it would take some users for nodes
	case saved:
		n.reporter.Refresh() // a change waits for the report
	}
}

// admitJoin refuses a node that could not enforce the permissions (rule U6), and returns the policy that it must begin with.
func (n *node) admitJoin(ctx context.Context, d *placement.Driver, req *locuspb.JoinRequest) ([]byte, error) {
	if req.ClusterId != "" { // a member has its own copy
		return nil, nil
	}
	p, err := n.keeper.Policy(ctx, d)
	if err != nil {
		return nil, err
	}
	if err := p.CheckNode(req.TlsNodeName); err != nil {
		return nil, &api.InvalidArgumentError{Reason: err.Error()}
	}
	return p.Encoded(), nil
}

// serverTLS is the configuration of connections from clients and nodes. A client with a token needs no certificate.
func (n *node) serverTLS() *tls.Config {
	config := n.creds.own.ServerConfig()
	if n.authority.AcceptsTokens() {
		config.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return config
}
