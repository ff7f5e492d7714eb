// Package tlsfiles reads the certificates of a node or a client from files, and says in plain words what is wrong with
// them: a key of another certificate, files in the wrong order, a certificate that has ended or names other hosts.
//
// Start at Paths.Read for the files, and at Explain for what TLS says about the other end's certificate.
package tlsfiles
