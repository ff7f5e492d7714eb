package fnservice

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// earlierDriver is a connection to a node that knows no other registration than RegisterFunction.
type earlierDriver struct{ grpc.ClientConnInterface }

func (earlierDriver) Invoke(_ context.Context, method string, req, resp any, _ ...grpc.CallOption) error {
	if method != locuspb.Locus_RegisterFunction_FullMethodName {
		return status.Error(codes.Unimplemented, "unknown method")
	}
	resp.(*locuspb.RegisterFunctionResponse).Function = req.(*locuspb.RegisterFunctionRequest).Checked
	return nil
}

func TestRegistrationWithADriverOfAnEarlierRelease(t *testing.T) {
	versions := []*locuspb.NewVersion{{Info: &locuspb.FunctionInfo{Name: "a"}}, {Info: &locuspb.FunctionInfo{Name: "b"}}}
	resp, err := forwardVersions(t.Context(), earlierDriver{}, &locuspb.AddVersionsRequest{Versions: versions[:1]})
	require.NoError(t, err)
	require.Equal(t, "a", resp.Functions[0].Name)
	_, err = forwardVersions(t.Context(), earlierDriver{}, &locuspb.AddVersionsRequest{Versions: versions})
	require.ErrorAs(t, err, new(*api.InvalidArgumentError))
	require.ErrorContains(t, err, "upgrade all nodes first")
}
