package server

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/tlsfiles"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/rpc"
)

// authority signs certificates for the tests.
type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	file string
}

func writePEM(t *testing.T, name, kind string, der []byte) string {
	t.Helper()
	require.NoError(t, os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	return name
}

func newAuthority(t *testing.T, dir, name string) authority {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	require.NoError(t, err)
	cert, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	return authority{cert: cert, key: key, file: writePEM(t, filepath.Join(dir, name+".pem"), "CERTIFICATE", der)}
}

// issue creates the files of a node, with changes to its certificate.
func (a authority) issue(t *testing.T, dir, name string, change ...func(*x509.Certificate)) TLSFiles {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, f := range change {
		f(template)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, a.key)
	require.NoError(t, err)
	private, err := x509.MarshalECPrivateKey(key)
	require.NoError(t, err)
	return TLSFiles{
		CA:   a.file,
		Cert: writePEM(t, filepath.Join(dir, name+".pem"), "CERTIFICATE", der),
		Key:  writePEM(t, filepath.Join(dir, name+"-key.pem"), "EC PRIVATE KEY", private),
	}
}

// below creates an authority for clients only, signed by a.
func (a authority) below(t *testing.T, dir, name string) authority {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(3), Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, a.key)
	require.NoError(t, err)
	cert, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	return authority{cert: cert, key: key, file: a.file}
}

// clientOnly makes a certificate one for clients, as docs/operations/security.md recommends.
func clientOnly(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} }

func nameless(c *x509.Certificate) { c.IPAddresses = nil }

func unlimited(c *x509.Certificate) { c.ExtKeyUsage = nil }

func alsoNamed(name string) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.DNSNames = []string{name} }
}

// likeLocusCert gives a node's certificate the name that identifies nodes by default.
var likeLocusCert = alsoNamed(tlsfiles.NodeName)

// secureOptions are the options of a node with a certificate.
func secureOptions(t *testing.T, dir string, files TLSFiles, join ...string) Options {
	o := testOptions(t, dir, join...)
	o.Insecure, o.TLS = false, files
	o.GossipKey = base64.StdEncoding.EncodeToString(make([]byte, 32))
	return o
}

// withoutPermissions creates the cluster of a node without TLS, so that its permissions are off when it starts with o.
func withoutPermissions(t *testing.T, o Options) Options {
	stopNode(t, startNode(t, testOptions(t, o.Data)))
	return o
}

// callerWith opens a connection to a node with a certificate, and with a chain of authorities if the certificate
// needs one. Its calls claim to come from a node of the cluster.
func callerWith(t *testing.T, n *node, files TLSFiles, chain ...authority) *grpc.ClientConn {
	t.Helper()
	cert, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	require.NoError(t, err)
	for _, a := range chain {
		cert.Certificate = append(cert.Certificate, a.cert.Raw)
	}
	ca, err := os.ReadFile(files.CA)
	require.NoError(t, err)
	pool := x509.NewCertPool()
	require.True(t, pool.AppendCertsFromPEM(ca))
	creds := credentials.NewTLS(&tls.Config{RootCAs: pool, Certificates: []tls.Certificate{cert}})
	conn, err := grpc.NewClient("passthrough:///"+n.Addr(), append(dialOptions(t, creds), rpc.Identify(n.ClusterID())...)...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// nodeCalls calls each method of the Node service, and returns the errors.
func nodeCalls(ctx context.Context, t *testing.T, conn *grpc.ClientConn) map[string]error {
	t.Helper()
	out := make(map[string]error)
	service := locuspb.Node_ServiceDesc
	for _, m := range service.Methods {
		out[m.MethodName] = api.FromStatus(conn.Invoke(ctx, "/"+service.ServiceName+"/"+m.MethodName, &locuspb.JoinRequest{}, &locuspb.JoinResponse{}))
	}
	for i := range service.Streams {
		d := &service.Streams[i]
		stream, err := conn.NewStream(ctx, d, "/"+service.ServiceName+"/"+d.StreamName)
		require.NoError(t, err)
		require.NoError(t, stream.CloseSend())
		out[d.StreamName] = api.FromStatus(stream.RecvMsg(&locuspb.RaftAck{}))
	}
	return out
}

// TestHeaderMakesNoNode: any caller can claim to be a node. Only a caller whose certificate could be a node's may use
// the Node service, write the system keyspace and read its secrets. Others can do what clients can.
func TestHeaderMakesNoNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		ca := newAuthority(t, dir, "ca")
		n := startNode(t, withoutPermissions(t, secureOptions(t, filepath.Join(dir, "n"), ca.issue(t, dir, "node"))))
		eventually(t, "it is ready", func() bool { return n.unready() == "" })
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		clients := ca.below(t, dir, "clients-ca")
		for _, c := range []struct {
			name string
			conn *grpc.ClientConn
			node bool
		}{
			{"a node", callerWith(t, n, ca.issue(t, dir, "other-node")), true},
			{"a node whose certificate is good for everything", callerWith(t, n, ca.issue(t, dir, "free-node", unlimited)), true},
			{"a client", callerWith(t, n, ca.issue(t, dir, "alice", clientOnly, nameless)), false},
			{"a client at a host", callerWith(t, n, ca.issue(t, dir, "bob", clientOnly)), false},
			{"without a host", callerWith(t, n, ca.issue(t, dir, "carol", nameless)), false},
			{"without a host and a limit", callerWith(t, n, ca.issue(t, dir, "dave", nameless, unlimited)), false},
			{"below an authority for clients", callerWith(t, n, clients.issue(t, dir, "erin", unlimited), clients), false},
		} {
			simnet.Step(t, c.name, func(t *testing.T) {
				for method, err := range nodeCalls(ctx, t, c.conn) {
					if c.node {
						require.NotErrorIs(t, err, api.ErrPermission, method)
					} else {
						require.ErrorIs(t, err, api.ErrPermission, method)
					}
				}
				stream, err := locuspb.NewLocusClient(c.conn).Batch(ctx)
				require.NoError(t, err)
				do := func(req *locuspb.Request) error {
					req.Id, req.RangeId = 1, uint64(ids.SystemRange)
					if l, ok := keys.KeyspaceOf(keyOf(req)); ok && l != kvclient.SystemKeyspace {
						route, ok := n.cmap.Locate(keyOf(req))
						require.True(t, ok)
						req.RangeId, req.BoundsEpoch = uint64(route.Route.Descriptor.ID), route.Route.Descriptor.Epoch.Bounds
					} else {
						r, ok := n.store.Range(ids.SystemRange)
						require.True(t, ok)
						req.BoundsEpoch = r.Descriptor.Epoch.Bounds
					}
					require.NoError(t, stream.Send(&locuspb.BatchRequest{Requests: []*locuspb.Request{req}}))
					frame, err := stream.Recv()
					require.NoError(t, err)
					return api.FromProto(frame.Responses[0].Error)
				}
				put := func(key []byte) error {
					session := kvclient.NewSession(n.clock)
					p := session.Begin()
					defer session.End(p)
					return do(&locuspb.Request{Session: p, Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{
						Mutations: []*locuspb.Mutation{{Key: key, Value: []byte("v")}},
					}}})
				}
				get := func(key []byte) error {
					return do(&locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}})
				}
				require.NoError(t, put(defaultLayout.Encode([]byte("k"))))
				require.NoError(t, get(defaultLayout.Encode([]byte("k"))))
				system := []error{put(kvclient.SystemLayout.Encode([]byte("test/k"))), get(kvclient.SystemLayout.Encode([]byte(rangerun.PrefixSecret + "k")))}
				for i, err := range system {
					if c.node {
						require.NoError(t, err)
					} else {
						require.ErrorIs(t, err, api.ErrPermission, "%d", i)
					}
				}
			})
		}
	})
}

func keyOf(req *locuspb.Request) []byte {
	if w := req.GetWrite(); w != nil {
		return w.Mutations[0].Key
	}
	return req.GetGet().Key
}

// TestNodeName: if the authority gives clients certificates that nodes could use, a DNS name in the certificate
// identifies the nodes.
func TestNodeName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const name = "node.test"
		dir := t.TempDir()
		ca := newAuthority(t, dir, "ca")
		var log lockedBuffer
		secure := func(name string, files TLSFiles, join ...string) Options {
			o := secureOptions(t, filepath.Join(dir, name), files, join...)
			o.Logger = slog.New(slog.NewTextHandler(&log, nil))
			return o
		}
		// All nodes have the name before the first of them requires it.
		a := startNode(t, withoutPermissions(t, secure("a", ca.issue(t, dir, "cert-a", alsoNamed(name)))))
		o := secure("b", ca.issue(t, dir, "cert-b", alsoNamed(name)), a.Addr())
		o.TLSNodeName = name
		b := startNode(t, o)
		eventually(t, "both are ready", func() bool { return a.unready() == "" && b.unready() == "" })

		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		service := ca.issue(t, dir, "service")
		require.NotErrorIs(t, nodeCalls(ctx, t, callerWith(t, a, service))["Heartbeat"], api.ErrPermission, "without the option")
		for method, err := range nodeCalls(ctx, t, callerWith(t, b, service)) {
			require.ErrorIs(t, err, api.ErrPermission, method)
		}
		o = secure("c", service, b.Addr())
		require.ErrorContains(t, tryStart(t, o), "treats this node's certificate as a client certificate")
		o.TLSNodeName = name
		var bad *OptionError
		require.ErrorAs(t, tryStart(t, o), &bad)
		require.Equal(t, "--tls-node-name", bad.Option)
		require.ErrorContains(t, bad, "service.pem")
		require.NotContains(t, log.String(), "could be accepted as a node certificate")

		// A node logs once that a client has a certificate that a node could use.
		for range 2 {
			db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{a.Addr()}, TLS: clientTLS(t, service)})
			require.NoError(t, err)
			require.NoError(t, db.Close())
		}
		require.Equal(t, 1, strings.Count(log.String(), "could be accepted as a node certificate"), log.String())
		require.Contains(t, log.String(), "CN=service")
	})
}

// clientTLS returns the TLS configuration of a client with a certificate.
func clientTLS(t *testing.T, files TLSFiles) *tls.Config {
	t.Helper()
	cert, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	require.NoError(t, err)
	ca, err := os.ReadFile(files.CA)
	require.NoError(t, err)
	pool := x509.NewCertPool()
	require.True(t, pool.AppendCertsFromPEM(ca))
	return &tls.Config{RootCAs: pool, Certificates: []tls.Certificate{cert}}
}

// lockedBuffer is a log that a test reads while nodes write it.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

func TestTLS(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		ca := newAuthority(t, dir, "ca")
		secure := func(name string, join ...string) Options {
			return secureOptions(t, filepath.Join(dir, name), ca.issue(t, dir, "cert-"+name, likeLocusCert), join...)
		}
		a := startNode(t, secure("a"))
		b := startNode(t, secure("b", a.Addr()))
		eventually(t, "both are ready", func() bool { return a.unready() == "" && b.unready() == "" })
		eventually(t, "they gossip", func() bool { return len(a.gossip.Members()) == 2 && len(b.gossip.Members()) == 2 })

		for name, key := range map[string]string{"no": "", "another": base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{1}, 32))} {
			o := secure("key-"+name, a.Addr())
			o.GossipKey = key
			require.ErrorContains(t, tryStart(t, o), "the --gossip-key is not the one that "+a.Addr()+" has", name)
		}
		require.Len(t, a.cmap.Nodes(), 2, "refused nodes are not in the cluster map")

		status := func(creds credentials.TransportCredentials) error {
			conn, err := grpc.NewClient("passthrough:///"+b.Addr(), dialOptions(t, creds)...)
			require.NoError(t, err)
			defer conn.Close()
			ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
			defer cancel()
			s, err := locuspb.NewLocusClient(conn).Status(ctx, &locuspb.StatusRequest{})
			if err == nil {
				require.Equal(t, b.NodeID(), s.NodeId)
				require.Equal(t, uint64(2), s.LiveNodes)
			}
			return err
		}
		pool := x509.NewCertPool()
		pool.AddCert(ca.cert)
		certificate := func(f TLSFiles) []tls.Certificate {
			c, err := tls.LoadX509KeyPair(f.Cert, f.Key)
			require.NoError(t, err)
			return []tls.Certificate{c}
		}
		mine := certificate(ca.issue(t, dir, "root"))
		stranger := certificate(newAuthority(t, dir, "other-ca").issue(t, dir, "stranger"))
		require.NoError(t, status(credentials.NewTLS(&tls.Config{RootCAs: pool, Certificates: mine})))
		require.Error(t, status(credentials.NewTLS(&tls.Config{RootCAs: pool})), "without a certificate")
		require.Error(t, status(credentials.NewTLS(&tls.Config{RootCAs: pool, Certificates: stranger})), "of another authority")
		require.Error(t, status(insecure.NewCredentials()), "in the clear")
	})
}

func TestTLSFilesAreChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		files := newAuthority(t, dir, "ca").issue(t, dir, "node")
		empty := filepath.Join(dir, "empty.pem")
		require.NoError(t, os.WriteFile(empty, nil, 0o600))
		for name, set := range map[string]func(*TLSFiles){
			"--tls-cert": func(f *TLSFiles) { f.Cert = filepath.Join(dir, "missing") },
			"--tls-key":  func(f *TLSFiles) { f.Key = empty },
			"--tls-ca":   func(f *TLSFiles) { f.CA = empty },
		} {
			o := testOptions(t, filepath.Join(dir, "data"))
			o.Insecure, o.TLS = false, files
			set(&o.TLS)
			var bad *OptionError
			require.ErrorAs(t, tryStart(t, o), &bad, name)
			require.Contains(t, bad.Option, name)
			_, err := os.Stat(o.Data)
			require.ErrorIs(t, err, os.ErrNotExist, "no data was touched")
		}
	})
}

// TestCertificateFaults: a node tells at its start what others will refuse its certificate for.
func TestCertificateFaults(t *testing.T) {
	dir := t.TempDir()
	ours, theirs := newAuthority(t, dir, "ca"), newAuthority(t, dir, "other")
	for name, c := range map[string]struct {
		by     authority
		change func(*x509.Certificate)
		want   []string // parts of the faults, in order
	}{
		"good":        {ours, func(*x509.Certificate) {}, nil},
		"foreign":     {theirs, func(*x509.Certificate) {}, []string{"unknown authority", "unknown authority"}},
		"not yet":     {ours, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Minute) }, []string{"not yet valid", "not yet valid"}},
		"other name":  {ours, func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.IPv4(10, 0, 0, 1)} }, []string{"not for 127.0.0.1"}},
		"server only": {ours, func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }, []string{"incompatible key usage"}},
	} {
		files := c.by.issue(t, dir, "node", c.change)
		files.CA = ours.file
		creds, err := Options{TLS: files, Listen: DefaultListen}.credentials()
		require.NoError(t, err, name)
		got := creds.own.Files.Faults()
		require.Len(t, got, len(c.want), "%s: %q", name, got)
		for i := range c.want {
			require.ErrorContains(t, got[i], c.want[i], name)
		}
	}
}
