//go:build integration

package server

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/udf"
)

// heldCompiler compiles once held is closed.
type heldCompiler struct {
	functions.Compiler
	held chan struct{}
}

func (c heldCompiler) Compile(ctx context.Context, name string, module []byte) (udf.Runnable, error) {
	<-c.held
	return c.Compiler.Compile(ctx, name, module)
}

// TestAllNodesCompileBeforeAVersionBecomesActive: otherwise the first calls on the other nodes wait for their compilers.
func TestAllNodesCompileBeforeAVersionBecomesActive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := threeNodes(t)
		nodes := c.nodes()
		db := on(t, nodes[0])
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		held := make(chan struct{})
		for _, n := range nodes[1:] {
			n.functions.Compiler = heldCompiler{n.functions.Compiler, held}
		}
		compiledBy := func(hash string) (count int) {
			for _, n := range nodes {
				if n.functions.IsCompiled(&locuspb.FunctionInfo{Name: "vcall", Hash: hash}) {
					count++
				}
			}
			return count
		}
		registered := make(chan error, 1)
		go func() {
			_, err := db.RegisterFunction(ctx, "vcall", versionGuest('1'))
			registered <- err
		}()
		select {
		case err := <-registered:
			t.Fatalf("version 1 is active (%v) while two nodes still compile it", err)
		case <-time.After(2 * functions.PrepareWait): // they have answered that they still compile
		}
		close(held)
		require.NoError(t, <-registered)
		require.Equal(t, len(nodes), compiledBy(functions.HashOf(versionGuest('1'))))

		info, err := db.RegisterFunction(ctx, "vcall", versionGuest('2'), client.Inactive())
		require.NoError(t, err)
		require.Equal(t, 1, compiledBy(info.Hash), "nobody calls an inactive version soon")
		_, err = db.ActivateFunction(ctx, "vcall", 2)
		require.NoError(t, err)
		require.Equal(t, len(nodes), compiledBy(info.Hash))
	})
}

// TestASlowCompilerDoesNotStopARegistration: the change takes at most half of its caller's time for the compilers. The slow one
// is that of the driver's node, which stores the module.
func TestASlowCompilerDoesNotStopARegistration(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := threeNodes(t)
		var driver *node
		eventually(t, "a driver", func() bool { driver = c.leader(ids.SystemRange); return driver != nil })
		held := make(chan struct{})
		driver.functions.Compiler = heldCompiler{driver.functions.Compiler, held}
		defer close(held)
		asked := slices.DeleteFunc(c.nodes(), func(n *node) bool { return n == driver })[0]
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		resp, err := newTestClient(t, one(asked)).locus(asked).RegisterFunction(ctx, &locuspb.RegisterFunctionRequest{Name: "vcall", Module: versionGuest('1')})
		require.NoError(t, err)
		require.True(t, resp.Function.Active)
		require.Equal(t, "pure", resp.Function.Kind)
	})
}

// TestOnlyNodesVouchForAModule: a client can't have a module stored that no node has compiled.
func TestOnlyNodesVouchForAModule(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, t.TempDir()))
		conn, err := grpc.NewClient("passthrough:///"+n.Addr(), dialOptions(t, insecure.NewCredentials())...)
		require.NoError(t, err)
		defer conn.Close()
		ctx := metadata.AppendToOutgoingContext(t.Context(), heartbeat.ForwardedKey, "1")
		_, err = locuspb.NewLocusClient(conn).RegisterFunction(ctx, &locuspb.RegisterFunctionRequest{
			Name: "vcall", Module: versionGuest('1')[:40], Checked: &locuspb.FunctionInfo{Kind: "pure", Codec: "raw"},
		})
		require.Equal(t, api.CodeInvalidArgument, api.CodeOf(api.FromStatus(err)), "%v", err)
	})
}
