//go:build integration

package server

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// cuttable dials connections that a test can cut, so that they have to be opened anew.
type cuttable struct {
	from machine.Machine
	mu   sync.Mutex
	open []net.Conn
}

func (c *cuttable) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := c.from.Dial(ctx, nil, address)
	if err == nil {
		c.mu.Lock()
		c.open = append(c.open, conn)
		c.mu.Unlock()
	}
	return conn, err
}

func (c *cuttable) cut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.open {
		_ = conn.Close()
	}
	c.open = nil
}

// TestAuthorityReplacedUnderLoad: the authority of a cluster is replaced, and with it all certificates, while clients
// read and write. Nothing is restarted and no request fails, also on connections that are opened after the old authority
// is gone. With credentials that read their configuration once, those fail.
func TestAuthorityReplacedUnderLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		old, next := newAuthority(t, dir, "old"), newAuthority(t, dir, "next")
		both := filepath.Join(dir, "both.pem")
		a, err := os.ReadFile(old.file)
		require.NoError(t, err)
		b, err := os.ReadFile(next.file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(both, append(a, b...), 0o600))

		asRoot := func(c *x509.Certificate) { c.Subject.CommonName = "root" }
		oldNode, oldRoot := old.issue(t, dir, "old-node", likeLocusCert), old.issue(t, dir, "old-root", clientOnly, nameless, asRoot)
		atNodes, atClients := newSecret(t, secretFiles(old.file, oldNode)), newSecret(t, secretFiles(old.file, oldRoot))
		var nodes []*node
		for i := range 3 {
			var join []string
			if i > 0 {
				join = []string{nodes[0].Addr()}
			}
			nodes = append(nodes, startNode(t, secureOptions(t, filepath.Join(dir, fmt.Sprint("n", i)), atNodes.files(), join...)))
		}
		conns := &cuttable{from: simnet.Machine(t)}
		open := func() (*client.DB, error) {
			return client.Open(simnet.Context(t), client.Options{Addrs: []string{nodes[0].Addr()}, TLSFiles: client.TLSFiles(atClients.files()), Dial: conns.dial, Timeout: 30 * time.Second})
		}
		db, err := open()
		require.NoError(t, err)
		t.Cleanup(func() { _ = db.Close() })
		eventually(t, "three replicas of everything", func() bool {
			s, err := db.Status(t.Context())
			return err == nil && s.LiveNodes == 3 && s.WantedReplicas == 3 && s.UnderReplicated == 0 && s.Unavailable == 0
		})

		var requests atomic.Int64
		stop := make(chan struct{})
		var load sync.WaitGroup
		work := func(name string, fresh bool) {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				db, own := db, func() error { return nil }
				if fresh { // a client of its own for each request
					var err error
					if db, err = open(); !assertNoError(t, err) {
						return
					}
					own = db.Close
				}
				ks, key := db.Keyspace("default"), []byte(name)
				_, err := ks.Put(t.Context(), key, fmt.Append(nil, i))
				if !assertNoError(t, err) {
					return
				}
				r, err := ks.Get(t.Context(), key)
				if !assertNoError(t, err) || !bytes.Equal(r.Value, fmt.Append(nil, i)) {
					t.Errorf("%s: %q after %d", name, r.Value, i)
					return
				}
				_ = own()
				requests.Add(1)
			}
		}
		load.Go(func() { work("long", false) })
		load.Go(func() { work("short", true) })
		// step replaces files and waits until all nodes use them and connections that were opened since have served.
		step := func(ca string, node, root TLSFiles, trusted int) {
			t.Helper()
			atNodes.replace(secretFiles(ca, node))
			atClients.replace(secretFiles(ca, root))
			want, err := os.ReadFile(node.Cert)
			require.NoError(t, err)
			eventually(t, "all nodes use the new files", func() bool {
				for _, n := range nodes {
					s := n.creds.own.Files.Current()
					if len(s.Authorities) != trusted || !bytes.Equal(pemOf(s.Certificate.Certificate[0]), want) {
						return false
					}
				}
				return true
			})
			for _, n := range nodes {
				n.pool.Retain(nil)
			}
			conns.cut()
			before := requests.Load()
			eventually(t, "requests go on", func() bool { return t.Failed() || requests.Load() > before+20 })
		}
		step(both, oldNode, oldRoot, 2)
		newNode, newRoot := next.issue(t, dir, "new-node", likeLocusCert), next.issue(t, dir, "new-root", clientOnly, nameless, asRoot)
		step(both, newNode, newRoot, 2)
		step(next.file, newNode, newRoot, 1)
		close(stop)
		load.Wait()
	})
}

func pemOf(der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}) }

func assertNoError(t *testing.T, err error) bool {
	if err != nil {
		t.Errorf("a request failed: %v", err)
	}
	return err == nil
}
