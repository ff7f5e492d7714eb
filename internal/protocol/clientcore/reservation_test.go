package clientcore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// A program with as many callers as MaxOps must not be refused because of renewals and releases, nor lose them.
func TestReservationsLeaveRoomForOtherOperations(t *testing.T) {
	b := newBench(t)
	b.core.o.MaxOps = 1
	renewal := &locuspb.Request{Op: &locuspb.Request_Reservation{Reservation: &locuspb.ReservationRequest{Keys: [][]byte{modelKey(1)}}}}
	submit := func(req *locuspb.Request) error {
		_, err := b.core.Submit(b.now, Op{Request: req, Deadline: b.now + time.Minute})
		return err
	}
	require.NoError(t, submit(renewal))
	require.NoError(t, submit(put(modelKey(1))))
	require.NoError(t, submit(renewal))
	require.ErrorAs(t, submit(put(modelKey(1))), new(*api.OverloadedError))
}
