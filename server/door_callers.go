package server

import (
	"context"
	"errors"
	"net/http"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/doors"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/server/internal/auth"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/web"
)

// doorAuthority identifies the callers of the frontends as the gRPC server identifies its own.
type doorAuthority struct{ n *node }

func (a doorAuthority) AcceptsTokens() bool { return a.n.authority.AcceptsTokens() }

func (a doorAuthority) Authenticate(c doors.Credentials) (doors.Caller, error) {
	shown := auth.Credentials{Token: c.Token, Address: c.Address, Insecure: a.n.o.Insecure}
	if c.TLS != nil && len(c.TLS.VerifiedChains) > 0 {
		shown.Certificate, shown.Node = c.TLS.VerifiedChains[0][0], a.n.guard.NodeCertificate(c.TLS) != nil
	}
	caller, err := a.n.authority.Authenticate(shown)
	return doorCaller{caller}, err
}

// doorCaller hides a caller's grants, which frontends must not check themselves.
type doorCaller struct{ *auth.Caller }

func (c doorCaller) Check() error {
	_, err := c.User()
	return err
}

func (c doorCaller) Admit() error {
	_, err := c.Caller.Admit()
	return err
}

// clientOfCaller returns a client with the permissions of whoever has made a gRPC call.
func (n *node) clientOfCaller(ctx context.Context) (*client.DB, func(), error) {
	caller := authorize.CallerOf(ctx)
	if caller == nil {
		return nil, nil, errors.New("the caller is a node")
	}
	return n.doorClient.Acquire(ctx, doorCaller{caller})
}

// viewerOf returns who has requested the dashboard.
func (n *node) viewerOf(r *http.Request) web.Viewer {
	revision, caller := n.authority.Policy(), httpdoor.CallerOf(r)
	return web.Viewer{User: caller.Delegation(), Revision: revision, Open: func(ctx context.Context) (web.Cluster, error) {
		db, release, err := n.doorClient.Acquire(ctx, caller)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, release)
		return db, nil
	}}
}
