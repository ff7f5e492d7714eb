//go:build !linux

package rpc

import "net"

// limitUnacknowledged does nothing, because only Linux has TCP_USER_TIMEOUT.
func limitUnacknowledged(net.Conn) {}
