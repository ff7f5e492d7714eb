package tlsfiles

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
)

// Credentials are gRPC's credentials for TLS with a configuration that may change: config is called at each handshake.
// credentials.NewTLS copies its configuration, so connections that are opened later would never see a change. Errors
// about the other end's certificate are those of Explain.
func Credentials(config func() *tls.Config) credentials.TransportCredentials {
	return &current{config: config, problem: func() error { return nil }}
}

// Credentials are those of a client whose certificate and authorities are what the files hold at each handshake.
func (f *Files) Credentials() credentials.TransportCredentials {
	return &current{config: f.ClientConfig, problem: f.Problem}
}

type current struct {
	config  func() *tls.Config
	problem func() error           // why files that have changed are not used
	name    atomic.Pointer[string] // of OverrideServerName
}

// explain is Explain, and adds why the certificate is not a newer one.
func (c *current) explain(err error) error {
	err = Explain(err)
	if problem := c.problem(); problem != nil && errors.As(err, new(*refusal)) {
		return fmt.Errorf("%w; the files have changed and can't be used: %w", err, problem)
	}
	return err
}

func (c *current) now() credentials.TransportCredentials {
	conf := c.config()
	if conf.GetClientCertificate == nil && len(conf.Certificates) == 1 {
		// Package tls would leave out a certificate of an authority that the server doesn't name, and the server would
		// say that there is none.
		conf = conf.Clone()
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &conf.Certificates[0], nil }
	}
	if name := c.name.Load(); name != nil {
		conf = conf.Clone()
		conf.ServerName = *name
	}
	return credentials.NewTLS(conf)
}

func (c *current) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.now().ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, c.explain(err)
	}
	return &clientConn{conn, c}, info, nil
}

func (c *current) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.now().ServerHandshake(raw)
	return conn, info, c.explain(err)
}

// clientConn explains why the server refuses the client's certificate. With TLS 1.3 the server checks it when the
// handshake is over for the client, who hears of it with a later read.
type clientConn struct {
	net.Conn
	creds *current
}

func (c *clientConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		err = c.creds.explain(err)
	}
	return n, err
}

// reasonTime bounds how long a failed write waits for the reason. The server sent it before it closed the connection.
const reasonTime = 100 * time.Millisecond

func (c *clientConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err != nil && c.SetReadDeadline(time.Now().Add(reasonTime)) == nil {
		if _, reason := c.Conn.Read(make([]byte, 1)); refused(reason) != "" {
			err = c.creds.explain(reason)
		}
	}
	return n, err
}

func (c *current) Info() credentials.ProtocolInfo { return c.now().Info() }

func (c *current) Clone() credentials.TransportCredentials {
	out := &current{config: c.config, problem: c.problem}
	out.name.Store(c.name.Load())
	return out
}

func (c *current) OverrideServerName(name string) error {
	c.name.Store(&name)
	return nil
}
