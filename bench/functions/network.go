package functions

import (
	"context"
	"net"
	"time"
)

// oneWay is the simulated latency between the client and a node, in each direction.
const oneWay = time.Millisecond

const (
	// readSize is the size of one read. maxInFlight is how many reads may be in flight: more than a fast network
	// transfers in a millisecond.
	readSize    = 64 << 10
	maxInFlight = 256
)

// dialDelayed dials a node through a relay that delays all data by oneWay in both directions. The delay does not limit
// the throughput, because later data is in flight at the same time.
func dialDelayed(ctx context.Context, addr string) (net.Conn, error) {
	node, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return delayed(node), nil
}

// delayed returns the client's end of a relay to a connection.
func delayed(node net.Conn) net.Conn {
	client, relay := net.Pipe()
	go delayCopy(relay, node)
	go delayCopy(node, relay)
	return client
}

// delayCopy copies data from one connection to the other with the delay oneWay. When either connection ends, it closes
// both.
func delayCopy(from, to net.Conn) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, maxInFlight)
	go func() {
		for p := range inFlight {
			time.Sleep(time.Until(p.due))
			if _, err := to.Write(p.data); err != nil {
				break
			}
		}
		_ = from.Close() // ends the read below; both sides see the end
		_ = to.Close()
		for range inFlight { // drop the data that can't be delivered
		}
	}()
	for {
		data := make([]byte, readSize)
		n, err := from.Read(data)
		if n > 0 {
			inFlight <- chunk{data[:n], time.Now().Add(oneWay)}
		}
		if err != nil {
			break
		}
	}
	close(inFlight)
}
