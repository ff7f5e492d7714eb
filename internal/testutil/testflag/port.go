package testflag

import (
	"testing"

	"github.com/locuskv/locus/internal/base/child"
)

// AnyPort is the address at which the kernel chooses a free port.
const AnyPort = "127.0.0.1:0"

// ReservePort returns a loopback address on which nothing listens. The kernel does not assign its port, and on Linux no
// other test can reserve it until this process ends.
//
// A server that is started once should listen on port 0. As soon as it has closed that port, however, the kernel may
// give it to any other listener or outgoing connection. A test that restarts a server at the same address, needs an
// address before the server starts, or expects connections to be refused must use ReservePort instead.
//
// NB: by default a node derives its gossip and HTTP ports from its gRPC port. Those are not reserved, so set them to AnyPort.
func ReservePort(t testing.TB) string {
	t.Helper()
	address, err := child.FreeAddress("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	return address
}
