package certs

import (
	"bytes"
	"crypto/x509"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestExpiryLog: the warnings begin 30 days before the end, or when a third of a shorter life is left.
func TestExpiryLog(t *testing.T) {
	const day = 24 * time.Hour
	t0 := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	cert := &x509.Certificate{NotBefore: t0, NotAfter: t0.Add(365 * day)}
	short := &x509.Certificate{NotBefore: t0, NotAfter: t0.Add(390 * day)}
	short.NotBefore = short.NotAfter.Add(-30 * day)
	expiry := expiryLog{what: "the certificate"}
	for _, step := range []struct {
		cert *x509.Certificate
		at   time.Duration
		want string
	}{
		{cert, 334 * day, ""},
		{cert, 335 * day, "the certificate expires soon"},
		{cert, 349 * day, ""},
		{cert, 350 * day, "expires soon"},
		{cert, 365 * day, "has expired"},
		{cert, 365*day + time.Minute, ""},
		{cert, 365*day + time.Hour, "has expired"},
		{short, 379 * day, ""},
		{short, 380 * day, "the certificate expires soon"},
	} {
		var log bytes.Buffer
		expiry.check(step.cert, t0.Add(step.at), slog.New(slog.NewTextHandler(&log, nil)))
		require.Contains(t, log.String(), step.want, step.at)
		require.Equal(t, step.want == "", strings.TrimSpace(log.String()) == "", step.at)
	}
}
