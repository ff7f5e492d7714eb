package httpclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/tlsfiles"
)

const probeTimeout = 5 * time.Second

// New returns a client for the base URLs, of which there must be at least one, with the credentials of o. It refuses a
// URL to which a token would travel in clear text. The client uses no proxy, and follows no redirect.
func New(o client.Options, urls []string) (*Client, error) {
	transport := &http.Transport{TLSClientConfig: o.TLS, MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute}
	transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
		return machine.From(ctx).Dial(ctx, nil, address)
	}
	if o.TLSFiles != (client.TLSFiles{}) {
		files, err := tlsfiles.Open(tlsfiles.Paths(o.TLSFiles), tlsfiles.Options{})
		if err != nil {
			return nil, err
		}
		transport.TLSClientConfig = files.ClientConfig()
	}
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	c := &Client{http: &http.Client{Transport: transport, CheckRedirect: noRedirect}, token: o.Token}

	for _, base := range urls {
		switch u, err := url.Parse(base); {
		case err != nil, u.Host == "", u.Scheme != "http" && u.Scheme != "https":
			return nil, fmt.Errorf("%q is not a URL such as https://node1:27400", base)
		case o.Token != nil && u.Scheme == "http" && !onLoopback(u.Host):
			return nil, fmt.Errorf("the token would travel to %s in clear text; use https", base)
		}
		c.urls = append(c.urls, strings.TrimSuffix(base, "/"))
	}
	return c, nil
}

// Probe returns an error unless a keyspace can be read at a base URL. A keyspace with a unique name proves that the URL
// belongs to the right cluster.
func Probe(ctx context.Context, o client.Options, base, keyspace string) error {
	c, err := New(o, []string{base})
	if err != nil {
		return err
	}
	defer c.Close()

	body := fmt.Appendf(nil, `{"then":[{"op":"get","keyspace":%q,"key":"probe"}]}`, keyspace)
	var out struct{ Succeeded bool }
	err = c.send(ctx, 0, request{path: "/v1/txn", body: body}, probeTimeout).decode(&out)
	if err != nil || !out.Succeeded {
		return fmt.Errorf("%s: %w", base, cmp.Or(err, errors.New("the response is not that of a node")))
	}
	return nil
}

// URLs returns the base URLs at which nodes may serve HTTP. A node uses TLS unless it listens only on loopback. A
// loopback address is left out if the node may be on another machine, because the address could then belong to any
// program on this machine.
func URLs(nodes []client.NodeInfo) (urls []string) {
	for _, n := range nodes {
		host, port, err := net.SplitHostPort(n.HTTPAddress)
		switch {
		case err != nil || n.State == "left":
		case net.ParseIP(host).IsUnspecified():
			urls = append(urls, "https://"+net.JoinHostPort(hostOf(n.Address), port))
		case !onLoopback(n.HTTPAddress):
			urls = append(urls, "https://"+n.HTTPAddress)
		case onLoopback(n.Address):
			urls = append(urls, "http://"+n.HTTPAddress)
		}
	}
	return urls
}

func hostOf(address string) string { return (&url.URL{Host: address}).Hostname() }

func onLoopback(address string) bool {
	return hostOf(address) == "localhost" || net.ParseIP(hostOf(address)).IsLoopback()
}
