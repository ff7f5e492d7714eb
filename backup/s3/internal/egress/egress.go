// Package egress lets tests confine the requests of package s3 to this machine, whatever its settings select.
package egress

import (
	"net/netip"
	"sync/atomic"
)

var confined atomic.Bool

// Confine allows only loopback addresses for the rest of the process.
func Confine() { confined.Store(true) }

// Allowed reports whether a request may go to a host. It resolves no names.
func Allowed(host string) bool {
	if !confined.Load() {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}
