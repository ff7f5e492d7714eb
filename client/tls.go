package client

import (
	"crypto/tls"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/internal/base/tlsfiles"
)

// TLSFiles name the PEM files of a client, as "locus cert" makes them.
type TLSFiles struct {
	// CA contains the CA certificates that verify nodes. Default: the system's root CAs.
	CA string
	// Cert and Key are the client's certificate and its key.
	Cert, Key string
}

// readTLS reads the files of Options.TLSFiles, unless that was done before.
func (o *Options) readTLS() error {
	if o.TLSFiles == (TLSFiles{}) || o.files.of == o.TLSFiles {
		return nil
	}
	if o.TLS != nil {
		return &InvalidArgumentError{Reason: "client options have both TLS and TLSFiles: give one of them"}
	}
	live, err := tlsfiles.Open(tlsfiles.Paths(o.TLSFiles), tlsfiles.Options{})
	if err != nil {
		return &InvalidArgumentError{Reason: err.Error()}
	}
	o.files.of, o.files.live = o.TLSFiles, live
	return nil
}

// credentials are those of all connections. REQUIRES: the options are valid.
func (o *Options) credentials() credentials.TransportCredentials {
	switch {
	case o.TLSFiles != (TLSFiles{}):
		return o.files.live.Credentials()
	case o.TLS != nil:
		return tlsfiles.Credentials(func() *tls.Config { return o.TLS })
	}
	return insecure.NewCredentials()
}
