package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/retry"
)

// lookup returns the addresses of a host name.
type lookup func(ctx context.Context, host string) ([]net.IP, error)

// resolve puts the node on the machine of ctx. It replaces the host names that the node listens at by IP addresses, and
// validates the options again with these. It looks each name up only once: a second answer could be another address,
// and so could the address that a library finds for the name. The address to advertise keeps its name, because
// certificates are issued for it.
func (o Options) resolve(ctx context.Context) (Options, error) {
	o.machine = machine.From(ctx)
	if o.lookup == nil {
		o.lookup = o.machine.LookupIP
	}
	names := make(map[string][]net.IP)
	for _, l := range []struct {
		use     string
		address *string
	}{{"gRPC", &o.Listen}, {"gossip", &o.GossipListen}, {"HTTP", &o.HTTPListen}, {"Redis", &o.RedisListen}} {
		if *l.address == "" {
			continue
		}
		host, port, err := splitAddress(*l.address)
		if err != nil {
			return o, err
		}
		if _, err := netip.ParseAddr(host); err == nil || host == "" {
			continue
		}
		if err := o.find(ctx, host, names); err != nil {
			return o, &ListenError{Address: *l.address, Use: l.use, Cause: err}
		}
		*l.address = net.JoinHostPort(prefer(names[host], nil).String(), strconv.Itoa(port))
	}
	checked := o
	if o.advertiseIP = net.ParseIP(o.GossipAdvertise); o.advertiseIP == nil && o.Advertise != "" {
		host, _, err := splitAddress(o.advertiseAddress("0"))
		if err != nil {
			return o, err
		}
		if o.advertiseIP = net.ParseIP(host); o.advertiseIP == nil {
			if err := o.findAdvertised(ctx, host, names); err != nil {
				return o, optionError("--advertise", "%v", err)
			}
			bound, _, _ := splitAddress(o.GossipListen)
			o.advertiseIP = prefer(names[host], net.ParseIP(bound))
		}
		checked.Advertise = net.JoinHostPort(o.advertiseIP.String(), "0")
	}
	var bad *OptionError
	err := checked.Validate()
	if errors.As(err, &bad) {
		for _, name := range slices.Sorted(maps.Keys(names)) {
			bad.Reason += fmt.Sprintf(" (%s is %s here)", name, strings.Trim(fmt.Sprint(names[name]), "[]"))
		}
	}
	return o, err
}

// prefer chooses one of a name's addresses: the one that the node is bound to, else one of the same IP version, else
// any. If the node is bound to no particular address, it prefers IPv4, as net.Listen does.
func prefer(ips []net.IP, bound net.IP) net.IP {
	if i := slices.IndexFunc(ips, bound.Equal); i >= 0 {
		return ips[i]
	}
	wantIPv4 := bound == nil || bound.IsUnspecified() || bound.To4() != nil
	if i := slices.IndexFunc(ips, func(ip net.IP) bool { return (ip.To4() != nil) == wantIPv4 }); i >= 0 {
		return ips[i]
	}
	return ips[0]
}

// advertiseWait is how long a node with Join waits for its own name to appear: twice the time for which the DNS of
// Kubernetes caches that a name is missing.
const advertiseWait = time.Minute

// findAdvertised is find for the node's own name. A node without Join fails at once, since it waits for nothing else.
func (o Options) findAdvertised(ctx context.Context, host string, names map[string][]net.IP) error {
	err := o.find(ctx, host, names)
	if err == nil || len(o.Join) == 0 {
		return err
	}
	o.Logger.Warn("waiting for the name in --advertise to resolve", "error", err, "time", advertiseWait)
	for end := time.Now().Add(advertiseWait); err != nil && time.Now().Before(end) && retry.Sleep(ctx, joinRetryInterval) == nil; {
		err = o.find(ctx, host, names)
	}
	return err
}

// find looks a name up unless it is in names already, and fails if it has no address.
func (o Options) find(ctx context.Context, host string, names map[string][]net.IP) error {
	if names[host] != nil {
		return nil
	}
	ips, err := o.lookup(ctx, host)
	if err == nil && len(ips) == 0 {
		err = errors.New("it has no IP address")
	}
	if err != nil {
		return fmt.Errorf("%q: %w", host, err)
	}
	names[host] = ips
	return nil
}
