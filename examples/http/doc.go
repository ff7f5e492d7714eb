// Package http has programs in Python and JavaScript that use the HTTP API, and the test that runs them. See README.md.
package http
