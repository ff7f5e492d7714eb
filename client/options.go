package client

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/google/uuid"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/tlsfiles"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// Options configure Open. Every field but Addrs may be left at its zero value, which stands for the default.
type Options struct {
	// Addrs are the addresses, as host:port, of one or more nodes of the cluster. The client learns the addresses of
	// the other nodes from them, and reaches those nodes through these addresses while it can't connect to them
	// directly. So the address of a load balancer or a forwarded port is enough. Required.
	Addrs []string
	// ClusterID is the id of the cluster to connect to, as "locus status" shows it. With it Open accepts no other
	// cluster.
	//
	// Without it Open takes the cluster of the first address that answers. If that node is the only one of its
	// cluster and there are more addresses, Open asks those too, for at most a second, and takes the cluster with the
	// most nodes: a node that lost its data may have started a new cluster at a known address. Set ClusterID if Addrs
	// has a single address, where this comparison is not possible.
	ClusterID string
	// TLS is used for all connections. It includes the client's certificate if the cluster requires one. nil means no
	// TLS, for clusters that run with --insecure.
	TLS *tls.Config
	// TLSFiles is an alternative to TLS. The client reloads the files when they change, and keeps the old certificates
	// if the new files do not match each other.
	TLSFiles TLSFiles
	// Token returns the token that identifies the user, which takes precedence over a client certificate. It is called
	// for each new stream and each administrative call, so it should cache the token. When a token expires, the client
	// calls it again and repeats the unanswered requests, exactly once as always. It needs TLS, or a Dial that secures
	// the connection. See StaticToken and DB.Auth.
	Token func(context.Context) (string, error)
	// files is what Validate has read.
	files struct {
		of   TLSFiles
		live *tlsfiles.Files
	}
	// Timeout bounds an operation whose context has no deadline. Default: 10 s. Job.Wait and Ticket.Wait last for as long
	// as nodes answer, and DB.DecommissionNode until the node has left.
	Timeout time.Duration
	// Retry sets the delays between attempts.
	Retry RetryOptions
	// Balance chooses between nodes that can serve the same request.
	Balance BalanceOptions
	// Zone is the zone in which the client runs, as in "locus start --zone". Requests that Balance applies to go to the
	// nodes of that zone while one of them can serve them. Default: none, so all nodes are alike.
	Zone string
	// Region is the client's region, as in "locus start --region". Its nodes come next after those of Zone, and a zone of
	// the same name in another region is not preferred. Default: none.
	Region string
	// MaxInFlight is the maximum number of operations that wait for an answer, and MaxInFlightBytes the maximum size of
	// their keys, values and arguments. An operation above a limit fails with *OverloadedError; a BulkWriter waits
	// instead. Defaults, also for negative values: 32,768 operations and 128 MiB. Watches don't count: together they
	// may follow 131,072 ranges.
	MaxInFlight      int
	MaxInFlightBytes int
	// Dial opens the connection to the address of a node, for example through a proxy. Default: TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// DirectOnly turns forwarding off: requests for a node fail while the client can't connect to its advertised address.
	DirectOnly bool
	// Tracer follows the operations of the DB. For OpenTelemetry, use otellocus.Tracer. Default: none.
	Tracer Tracer
	local  *rawclient.Local
}

// RetryOptions set how the client repeats requests that failed. Repeating a write or a call is always safe: each has
// a session and a number, by which the cluster recognizes it.
type RetryOptions struct {
	// Min is the delay before the first retry. The delay doubles with each further one, up to Max, and is randomized.
	// A small Max finds a new leaseholder sooner, but sends more requests to a cluster that fails. Defaults: 4 ms and
	// 250 ms.
	Min, Max time.Duration
	// Attempt is how long the client waits for an answer before it sends the request to another replica. The time
	// doubles with each further attempt, up to 5 s, or up to Attempt if that is longer. Function calls get twenty times
	// as long. Default: 3 s.
	Attempt time.Duration
}

// BalanceOptions choose the node for function calls that touch no key, and the replica for reads with MaxStaleness, with
// Eventual, or at a timestamp that is more than 3 s old. Every policy avoids a node that has refused a request because of
// overload, for the time that the node asks for and at most a second.
type BalanceOptions struct {
	Policy BalancePolicy
	// Weights are the relative shares of nodes, by their address as host:port. Nodes that are not listed have weight
	// 1. Random ignores weights.
	Weights map[string]int
}

// BalancePolicy is a way to choose a node.
type BalancePolicy uint8

// The balance policies.
const (
	// LeastOutstanding chooses two nodes at random and takes the one with fewer unanswered requests of this client.
	// For gets it also avoids a node that takes more than twice as long as the other. It is the default.
	LeastOutstanding BalancePolicy = iota
	// Random takes a random node.
	Random
	// RoundRobin takes the nodes in turn, in proportion to their weights.
	RoundRobin
)

const defaultTimeout = 10 * time.Second

// Validate returns an *InvalidArgumentError that says what is wrong with the options, or nil. It reads TLSFiles. Open
// calls it.
func (o *Options) Validate() error {
	if len(o.Addrs) == 0 {
		return &InvalidArgumentError{Reason: "client options have no address"}
	}
	for _, a := range o.Addrs {
		host, port, err := net.SplitHostPort(a)
		n, bad := strconv.ParseUint(port, 10, 16)
		nowhere := o.Dial == nil && (n == 0 || strings.ContainsFunc(host, unicode.IsSpace))
		if err != nil || bad != nil || nowhere {
			return &InvalidArgumentError{Reason: fmt.Sprintf("address %q is not host:port, such as 127.0.0.1:7400", a)}
		}
	}
	if o.ClusterID != "" && uuid.Validate(o.ClusterID) != nil {
		return &InvalidArgumentError{Reason: fmt.Sprintf("cluster id %q is invalid: use the full id that \"locus status\" shows", o.ClusterID)}
	}
	for _, d := range []time.Duration{o.Timeout, o.Retry.Min, o.Retry.Max, o.Retry.Attempt} {
		if d < 0 {
			return &InvalidArgumentError{Reason: fmt.Sprintf("client options have a negative duration %s", d)}
		}
	}
	if o.Retry.Max != 0 && o.Retry.Min > o.Retry.Max {
		return &InvalidArgumentError{Reason: "client options have a minimum backoff above the maximum"}
	}
	if o.Balance.Policy > RoundRobin {
		return &InvalidArgumentError{Reason: fmt.Sprintf("balance policy %d is unknown", o.Balance.Policy)}
	}
	if o.Token != nil && o.TLS == nil && o.TLSFiles == (TLSFiles{}) && o.Dial == nil {
		return &InvalidArgumentError{Reason: "a token is only sent over TLS: give the CA certificate too (--tls-ca, or Options.TLSFiles)"}
	}
	return o.readTLS()
}

var policies = map[BalancePolicy]clientcore.Policy{
	LeastOutstanding: clientcore.LeastOutstanding,
	Random:           clientcore.Random,
	RoundRobin:       clientcore.RoundRobin,
}

// applyAll applies options to the zero value of their settings. It ignores nil options.
func applyAll[Option, Settings any](opts []Option, apply func(Option, *Settings)) *Settings {
	s := new(Settings)
	for _, o := range opts {
		if any(o) != nil {
			apply(o, s)
		}
	}
	return s
}

// dialer returns Dial, or else the dialer of the machine that the caller of Open runs on.
func (o Options) dialer(ctx context.Context) func(context.Context, string) (net.Conn, error) {
	if o.Dial != nil {
		return o.Dial
	}
	return machine.Dialer(machine.From(ctx), nil)
}

// StaticToken returns a value for Options.Token that always gives the same token.
func StaticToken(token string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return token, nil }
}
