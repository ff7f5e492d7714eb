// Package http has a Python program that uses the HTTP API directly, and the test that runs it. See README.md.
package http
