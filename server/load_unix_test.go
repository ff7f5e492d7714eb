//go:build integration && unix

package server

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/internal/ranges/load"
)

// BenchmarkRequestCost measures the constants of cost.go: the CPU time of a process in which one node answers frames of 16
// requests. The sender is in the same process. Its share stands in for the messages to followers, which one node does not send.
//
//	go test -tags integration ./server -run '^$' -bench RequestCost
func BenchmarkRequestCost(b *testing.B) {
	for _, size := range []int{16, 16 << 10} {
		value := make([]byte, size)
		b.Run(fmt.Sprint("write/", size), func(b *testing.B) {
			measureCost(b, value, func(key []byte) *locuspb.Request {
				return &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: key, Value: value}}}}}
			})
		})
		b.Run(fmt.Sprint("get/", size), func(b *testing.B) {
			measureCost(b, value, func(key []byte) *locuspb.Request {
				return &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}}
			})
		})
	}
	for _, records := range []uint64{1, costRecords} {
		b.Run(fmt.Sprint("scan/", records, "x100"), func(b *testing.B) {
			measureCost(b, make([]byte, 100), func([]byte) *locuspb.Request {
				return &locuspb.Request{Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: api.SpanToProto(defaultLayout.All()), Limit: records}}}
			})
		})
	}
}

const costRecords = 256

func measureCost(b *testing.B, value []byte, request func(key []byte) *locuspb.Request) {
	n := startNode(b, testOptions(b, b.TempDir()))
	c := newTestClient(b, func() []*node { return []*node{n} })
	for i := range costRecords {
		require.NoError(b, c.put(defaultLayout, fmt.Sprint(i), string(value)))
	}
	info, _ := n.store.Lookup(defaultLayout.Encode(nil))
	stream, err := c.locus(n).Batch(b.Context())
	require.NoError(b, err)
	frame := make([]*locuspb.Request, 16)
	var modelled time.Duration
	sent, began := 0, processTime(b)
	for b.Loop() {
		for i := range frame {
			sent++
			req := request(defaultLayout.Encode(fmt.Append(nil, sent%costRecords)))
			req.Id = uint64(i)
			req.RangeId = uint64(info.Descriptor.ID)
			req.BoundsEpoch = info.Descriptor.Epoch.Bounds
			if req.GetWrite() != nil {
				req.Session = c.sess.Begin()
			}
			frame[i] = req
		}
		require.NoError(b, stream.Send(&locuspb.BatchRequest{Requests: frame}))
		for answered := 0; answered < len(frame); {
			answers, err := stream.Recv()
			require.NoError(b, err)
			for _, resp := range answers.Responses {
				if resp.Error != nil {
					b.Fatal(resp.Error)
				}
				modelled += load.CostOf(frame[resp.Id], resp) + load.ScanCost(resp.GetScan())
				answered++
			}
		}
		for _, req := range frame {
			if req.Session != nil {
				c.sess.End(req.Session)
			}
		}
	}
	b.ReportMetric(float64(processTime(b)-began)/float64(sent), "cpu-ns/request")
	b.ReportMetric(float64(modelled)/float64(sent), "counted-ns/request")
}

func processTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
