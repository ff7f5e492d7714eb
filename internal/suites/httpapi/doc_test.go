//go:build integration

// Package httpapi tests the HTTP API (server/doors/http) on real nodes. Its requests and their responses are recorded,
// and the module server/doors/http/openapitest checks them against the OpenAPI description.
package httpapi
