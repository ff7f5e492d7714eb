package rpc

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// clusterKey is the metadata key under which a node sends its cluster's id with every call.
const clusterKey = "locus-cluster"

var nodeService = "/" + locuspb.Node_ServiceDesc.ServiceName + "/"

// NodeMethod reports whether a method belongs to the service that nodes offer only to each other.
func NodeMethod(method string) bool { return strings.HasPrefix(method, nodeService) }

// Identify makes every call of a connection carry the id of the caller's cluster.
func Identify(cluster string) []grpc.DialOption {
	mark := func(ctx context.Context) context.Context {
		return metadata.AppendToOutgoingContext(ctx, clusterKey, cluster)
	}
	return []grpc.DialOption{
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return invoke(mark(ctx), method, req, reply, cc, opts...)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, stream grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			return stream(mark(ctx), desc, cc, method, opts...)
		}),
	}
}

// callerCluster returns the cluster that a caller claims to be a node of; empty for clients.
func callerCluster(ctx context.Context) string { return named(ctx, clusterKey) }

// named returns the value of a metadata key of a call, or an empty string unless there is exactly one.
func named(ctx context.Context, key string) string {
	if v := metadata.ValueFromIncomingContext(ctx, key); len(v) == 1 {
		return v[0]
	}
	return ""
}

// Guard tells the nodes of a cluster from its clients, and refuses calls that the caller may not make. Any caller can
// write any metadata, so with TLS a caller counts as a node only if its certificate could be a node's.
//
// Invariant: TLS says what the node's options say. A Guard that derived it from a missing certificate would trust the
// metadata alone as soon as the type of the credentials changed.
type Guard struct {
	// Cluster is the id of this node's cluster.
	Cluster string
	// TLS says that callers present certificates, and that those of nodes are valid for a server.
	TLS bool
	// NodeName is a DNS name that a node's certificate must be valid for as well; empty: none is required.
	NodeName string
	// AmbiguousCertificate is called once for each certificate that a client has used and that a node could use as
	// well. May be nil.
	AmbiguousCertificate func(*x509.Certificate)

	reported struct {
		sync.Mutex
		certificates map[[sha256.Size]byte]bool
	}
}

// maxReported bounds how many certificates a Guard remembers as reported. Further ones are not reported.
const maxReported = 1024

// Rule U1: Only a node certificate makes a node.
// With TLS, a caller's claim to be a node counts only with a certificate that is valid for a server, and for
// --tls-node-name if that is set. Nodes do not check each other's requests.
//
// Without it: a client sends the cluster's ID in a header, and writes the system keyspace.
//
// Tests: TestGuard; in server, TestNodeName.

// FromNode reports whether a call comes from a node of the cluster.
func (g *Guard) FromNode(ctx context.Context) bool {
	return callerCluster(ctx) == g.Cluster && g.mayBeNode(ctx)
}

// Claims returns the cluster that the caller claims to be a node of, empty if it names none; false if the caller
// can't be a node.
func (g *Guard) Claims(ctx context.Context) (cluster string, ok bool) {
	return callerCluster(ctx), g.mayBeNode(ctx)
}

// mayBeNode reports whether the caller could be a node, by its certificate.
func (g *Guard) mayBeNode(ctx context.Context) bool { return !g.TLS || g.nodeCertificate(ctx) != nil }

// nodeCertificate returns the caller's certificate if a node could use it, else nil.
func (g *Guard) nodeCertificate(ctx context.Context) *x509.Certificate {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok {
		return nil
	}
	return g.NodeCertificate(&info.State)
}

// NodeCertificate returns the certificate of a connection's peer if a node could use it, else nil.
func (g *Guard) NodeCertificate(state *tls.ConnectionState) *x509.Certificate {
	for _, chain := range state.VerifiedChains {
		if canServe(chain) && (g.NodeName == "" || chain[0].VerifyHostname(g.NodeName) == nil) {
			return chain[0]
		}
	}
	return nil
}

// canServe reports whether TLS would accept the chain from a server: each certificate allows that use, and the first
// one names a host. Nodes call each other, so every node has such a chain. Clients need none.
func canServe(chain []*x509.Certificate) bool {
	for _, c := range chain {
		limited := len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) > 0
		if limited && !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) && !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny) {
			return false
		}
	}
	return len(chain) > 0 && len(chain[0].DNSNames)+len(chain[0].IPAddresses) > 0
}

// check refuses calls of the Node service from callers that are not nodes of the cluster. Join is open to every node,
// because a new one belongs to no cluster yet; the driver decides about it. Calls of the other services are refused
// if they come from nodes or clients of another cluster.
func (g *Guard) check(ctx context.Context, method string) error {
	got := callerCluster(ctx)
	switch {
	case NodeMethod(method):
		if !g.mayBeNode(ctx) {
			return api.ToStatus(api.ErrPermission)
		}
		if method == locuspb.Node_Join_FullMethodName {
			return nil
		}
	case got == "" || !g.mayBeNode(ctx):
		if got == "" {
			g.noteClient(ctx)
		}
		if got = named(ctx, api.ClientClusterKey); got == "" {
			return nil // a client that does not know its cluster's id yet
		}
	}
	if got != g.Cluster {
		return api.ToStatus(&api.ClusterMismatchError{Want: g.Cluster, Got: got})
	}
	return nil
}

// noteClient reports a client's certificate that a node could use as well.
func (g *Guard) noteClient(ctx context.Context) {
	if !g.TLS || g.AmbiguousCertificate == nil {
		return
	}
	c := g.nodeCertificate(ctx)
	if c == nil {
		return
	}
	sum := sha256.Sum256(c.Raw)
	g.reported.Lock()
	known := g.reported.certificates[sum] || len(g.reported.certificates) >= maxReported
	if !known {
		if g.reported.certificates == nil {
			g.reported.certificates = make(map[[sha256.Size]byte]bool)
		}
		g.reported.certificates[sum] = true
	}
	g.reported.Unlock()
	if !known {
		g.AmbiguousCertificate(c)
	}
}

// Options make a gRPC server check every call with the Guard.
func (g *Guard) Options() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if err := g.check(ctx, info.FullMethod); err != nil {
				return nil, err
			}
			reply, err := handle(ctx, req)
			return reply, api.ToStatus(err)
		}),
		grpc.ChainStreamInterceptor(func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			if err := g.check(stream.Context(), info.FullMethod); err != nil {
				return err
			}
			return handle(srv, stream)
		}),
	}
}
