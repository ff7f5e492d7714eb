// Package certs holds the TLS certificate and the trusted CAs of a node. It reloads renewed files without a restart,
// and warns before a certificate expires.
package certs
