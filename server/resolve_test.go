package server

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// hosts is a resolver that knows some names, and counts the lookups.
func hosts(asked *int, names map[string][]string) lookup {
	return func(_ context.Context, host string) ([]net.IP, error) {
		*asked++
		var ips []net.IP
		for _, s := range names[host] {
			ips = append(ips, net.ParseIP(s))
		}
		if ips == nil {
			return nil, errors.New("no such host")
		}
		return ips, nil
	}
}

func TestResolve(t *testing.T) {
	names := map[string][]string{
		"localhost": {"::1", "127.0.0.1"}, "n1": {"fd00::1", "10.0.0.1", "10.0.0.2"}, "six": {"fd00::6"},
	}
	secure := Options{TLS: TLSFiles{CA: "ca", Cert: "cert", Key: "key"}, GossipKey: "AAAAAAAAAAAAAAAAAAAAAA=="}
	with := func(o Options, listen, advertise string) Options {
		o.Listen, o.Advertise = listen, advertise
		return o
	}
	for _, c := range []struct {
		name                 string
		o                    Options
		listen, gossip, http string
		advertise            string // of gossip; empty: none of its own
		asked                int
	}{
		{"localhost", with(Options{Insecure: true}, "localhost:7400", ""), "127.0.0.1:7400", "127.0.0.1:17400", "127.0.0.1:27400", "", 1},
		{"IPv6", with(Options{Insecure: true}, "[::1]:7400", "localhost"), "[::1]:7400", "[::1]:17400", "127.0.0.1:27400", "::1", 1},
		{"several addresses", with(secure, "n1:7400", ""), "10.0.0.1:7400", "10.0.0.1:17400", "127.0.0.1:27400", "", 1},
		{"the same name", with(secure, "n1:7400", "n1"), "10.0.0.1:7400", "10.0.0.1:17400", "127.0.0.1:27400", "10.0.0.1", 1},
		{"the address that it is bound to", with(secure, "10.0.0.2:7400", "n1"), "10.0.0.2:7400", "10.0.0.2:17400", "127.0.0.1:27400", "10.0.0.2", 1},
		{"one of its kind", with(secure, "[fd00::7]:7400", "n1:7400"), "[fd00::7]:7400", "[fd00::7]:17400", "127.0.0.1:27400", "fd00::1", 1},
		{"no other kind", with(secure, "six:0", ""), "[fd00::6]:0", "[fd00::6]:0", "127.0.0.1:0", "", 1},
		{"everywhere", with(secure, ":7400", "n1"), ":7400", ":17400", "127.0.0.1:27400", "10.0.0.1", 1},
		{"a zone", with(secure, "[fe80::1%lo]:7400", ""), "[fe80::1%lo]:7400", "[fe80::1%lo]:17400", "127.0.0.1:27400", "", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			asked := 0
			c.o.lookup = hosts(&asked, names)
			require.NoError(t, c.o.Validate())
			got, err := c.o.withDefaults().resolve(t.Context())
			require.NoError(t, err)
			require.Equal(t, []string{c.listen, c.gossip, c.http}, []string{got.Listen, got.GossipListen, got.HTTPListen})
			require.Equal(t, c.o.Advertise, got.Advertise)
			if c.advertise == "" {
				require.Nil(t, got.advertiseIP)
			} else {
				require.Equal(t, c.advertise, got.advertiseIP.String())
			}
			require.Equal(t, c.asked, asked, "each name once")
		})
	}
}

// TestResolvedOutsideLoopback: options with host names are also validated with the addresses that the names resolve
// to.
func TestResolvedOutsideLoopback(t *testing.T) {
	files := TLSFiles{CA: "ca", Cert: "cert", Key: "key"}
	for _, c := range []struct {
		name   string
		o      Options
		option string
	}{
		{"insecure", Options{Insecure: true, Listen: "localhost:0"}, "--insecure"},
		{"insecure gossip", Options{Insecure: true, GossipListen: "localhost:0"}, "--insecure"},
		{"insecure advertised", Options{Insecure: true, Advertise: "localhost"}, "--insecure"},
		{"HTTP", Options{Insecure: true, HTTPListen: "localhost:0"}, "--http-listen"},
		{"gossip without a key", Options{TLS: files, Listen: "localhost:0"}, "--gossip-key"},
	} {
		t.Run(c.name, func(t *testing.T) {
			asked := 0
			c.o.lookup = hosts(&asked, map[string][]string{"localhost": {"10.0.0.1"}})
			require.NoError(t, c.o.Validate())
			_, err := c.o.withDefaults().resolve(t.Context())
			var bad *OptionError
			require.ErrorAs(t, err, &bad)
			require.Equal(t, c.option, bad.Option)
			require.ErrorContains(t, err, "localhost is 10.0.0.1 here")
		})
	}
	o := testOptions(t, filepath.Join(t.TempDir(), "n"))
	o.Listen = "localhost:0"
	asked := 0
	o.lookup = hosts(&asked, nil)
	var listen *ListenError
	require.ErrorAs(t, tryStart(t, o), &listen)
	require.ErrorContains(t, listen, "no such host")
	require.NoDirExists(t, o.Data)
}

// TestResolveNewPod: DNS may at first have no address for a pod's name, or that of its predecessor.
func TestResolveNewPod(t *testing.T) {
	asked := 0
	o := Options{Insecure: true, Advertise: "localhost", Join: []string{DefaultListen}}
	o.lookup = func(context.Context, string) ([]net.IP, error) {
		asked++
		if asked == 1 {
			return nil, errors.New("no such host")
		}
		return []net.IP{net.ParseIP("127.0.0.2")}, nil
	}
	got, err := o.withDefaults().resolve(t.Context())
	require.NoError(t, err)
	require.Equal(t, "127.0.0.2", got.advertiseIP.String())

	o.GossipAdvertise = "127.0.0.3"
	got, err = o.withDefaults().resolve(t.Context())
	require.NoError(t, err)
	require.Equal(t, "127.0.0.3", got.advertiseIP.String())
	require.Equal(t, 2, asked)

	for _, o.GossipAdvertise = range []string{"pod", "0.0.0.0", "10.0.0.1"} {
		require.ErrorContains(t, o.Validate(), "--gossip-advertise")
	}
}
