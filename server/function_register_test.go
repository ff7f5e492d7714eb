//go:build integration

package server

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
)

// activeModules returns the modules of the active versions in a list.
func activeModules(list []*locuspb.FunctionInfo) (hashes []string) {
	for _, f := range list {
		if f.Active {
			hashes = append(hashes, f.Hash)
		}
	}
	return hashes
}

func TestRegisterModule(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, db := threeNodes(t)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		register := func(n *node, v byte, active string, opts ...client.RegisterOption) {
			t.Helper()
			all, err := on(t, n).RegisterModule(ctx, versionGuest(v), opts...)
			require.NoError(t, err)
			var got string
			for _, f := range all {
				got += fmt.Sprintf("%s@%d %s, ", f.Name, f.Version, f.Kind)
			}
			require.Equal(t, fmt.Sprintf("vcall@%[1]c pure, vmap@%[1]c map, vrange@%[1]c range, vread@%[1]c read-only, ", v), got)
			for _, n := range c.nodes() {
				got, _, err := vcallAt(ctx, t, n, 0)
				require.NoError(t, err)
				require.Equal(t, active, got)
			}
			got, err = vread.Call(ctx, db.Keyspace("default").Key([]byte("k")), "")
			require.NoError(t, err)
			require.Equal(t, active, got)
		}
		var stages []string
		register(c.nodes()[0], '1', "1", client.OnRegisterStage(func(s string) { stages = append(stages, s) }))
		require.Equal(t, []string{
			"uploading the module", "compiling the module", "waiting for the other nodes to compile it", "storing the module",
			"waiting for all nodes to learn the versions",
		}, stages)
		register(c.nodes()[1], '2', "1", client.Inactive())
		register(c.nodes()[2], '2', "2")
		register(c.nodes()[1], '1', "1") // a rollback

		before, err := db.Functions(ctx)
		require.NoError(t, err)
		register(c.nodes()[0], '1', "1")
		for want, module := range map[string][]byte{
			"it is empty":                 nil,
			"not a WebAssembly module":    []byte("text"),
			`function "square" is native`: guestOf("locus 1\nfunction a pure raw\nfunction square pure raw\n", nil, '3'),
			"are reserved":                guestOf("locus 1\nfunction a pure raw\nfunction locus.b pure raw\n", nil, '3'),
		} {
			_, err = db.RegisterModule(ctx, module)
			require.ErrorAs(t, err, new(*client.InvalidArgumentError))
			require.ErrorContains(t, err, want)
		}
		after, err := db.Functions(ctx)
		require.NoError(t, err)
		require.Equal(t, before, after)
	})
}

// TestU25NoNodeMixesModules: two clients register different modules again and again, while the driver's node crashes.
func TestU25NoNodeMixesModules(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := threeNodes(t)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		var driver *node
		eventually(t, "a driver", func() bool { driver = c.leader(ids.SystemRange); return driver != nil })
		others := slices.DeleteFunc(c.nodes(), func(n *node) bool { return n == driver })
		var clients, watchers sync.WaitGroup
		halfway := make(chan struct{}, len(others))
		for i, n := range others {
			db := on(t, n)
			clients.Go(func() {
				for round := range 6 {
					if round == 3 {
						halfway <- struct{}{}
					}
					_, err := db.RegisterModule(ctx, versionGuest(byte('1'+2*i+round%2)))
					assert.NoError(t, err)
				}
			})
			watchers.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
					next, _ := n.fnService.Registered(ctx, "") // what a heartbeat would bring now; nothing during the failover
					for _, active := range [][]string{activeModules(n.cmap.Functions()), activeModules(next)} {
						if len(active) > 0 && !assert.Equal(t, slices.Repeat(active[:1], 4), active) {
							return
						}
					}
				}
			})
		}
		<-halfway
		c.set(driver.o.Data, nil)
		crash(t, driver)
		clients.Wait()
		cancel()
		watchers.Wait()
		require.Len(t, others[0].cmap.Functions(), 4*4, "each module is one version of each function")
		require.Equal(t, activeModules(others[0].cmap.Functions()), activeModules(others[1].cmap.Functions()))
	})
}
