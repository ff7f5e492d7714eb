package view

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/server/internal/compute/fuel"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/server/internal/compute/runmemory"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// call is one call of a view. Its responses have a timestamp if they are the view's result or its own failure.
type call struct {
	r        *Runner
	q        *locuspb.CallRequest // names the version that runs
	function udf.Runnable
	home     []byte // the user key, if there is one
	by       share.Claimant
}

func (c *call) decodeHome(ctx context.Context) error {
	if len(c.q.Key) == 0 {
		return nil
	}
	l, err := c.r.c.Layout(ctx, c.q.Key)
	if err == nil {
		c.home, err = l.Decode(c.q.Key)
	}
	return err
}

// runOnSnapshot runs the view at a fresh timestamp of its keyspaces. Nothing is validated, so writers cannot starve it.
func (c *call) runOnSnapshot(ctx context.Context, atLeast hlc.Timestamp, read func(keys.Span, hlc.Timestamp)) *locuspb.Response {
	db, err := c.r.c.Client.DB(ctx)
	if err != nil {
		return c.respond(nil, 0, err)
	}
	var result *locuspb.CallResponse
	o := rawclient.ViewOptions{Keyspaces: functions.KeyspacesOf(c.function), Read: read}
	at, err := rawclient.Of(db).View(client.WithToken(ctx, client.Token(atLeast)), o, func(tx *client.ReadTx) (err error) {
		memory := &runmemory.Account{Pool: c.r.data, By: c.by, Limit: c.r.c.Bytes * 3 / 4}
		result, err = c.run(ctx, &snapshot{Reader: tx.Portable(), memory: memory, known: map[[2]string][]byte{}}, 0)
		return err
	})
	return c.respond(result, hlc.Timestamp(at), err)
}

// run runs the function once, and records its usage and its log. in is the range of a run at home.
func (c *call) run(ctx context.Context, from txn.Reader, in ids.RangeID) (*locuspb.CallResponse, error) {
	caller, tx, began := c.r.c.Principal(c.q.Caller), fulltx.ReadOnly(from), time.Now()
	if functions.AsCaller(c.function) {
		tx = caller.Restrict(ctx, tx, c.r.c.Refetch)
	}
	info := udf.Info{Key: bytes.Clone(c.home), Timestamp: udf.Timestamp(c.r.c.Clock()), Caller: caller.Name}
	rand.Read(info.ID[:])
	p := &host.Procedure{Function: c.function, Info: info, Codec: udf.Codec(c.q.Codec), Argument: bytes.Clone(c.q.Argument)}
	out, err := p.Run(ctx, tx)
	if err != nil && ctx.Err() != nil {
		err = ctx.Err() // the interruption may have caused the error
	}
	usage := functions.Usage{RangeID: in, Fuel: out.Fuel, Time: time.Since(began), Discarded: err != nil && !procedure.IsOutcome(err)}
	if !usage.Discarded {
		usage.Err = err
	}
	fuel.Charge(ctx, out.Fuel)
	c.r.c.Functions.AccountProcedure(c.q, p, usage)
	return &locuspb.CallResponse{Result: out.Result, Fuel: out.Fuel, Version: c.q.Version, Warnings: p.Log.Warnings()}, functions.WithLog(err, &p.Log)
}

// respond returns the response to a run. Errors of the cluster get a code which tells clients that they can simply retry.
func (c *call) respond(result *locuspb.CallResponse, at hlc.Timestamp, err error) *locuspb.Response {
	switch {
	case err == nil:
		return &locuspb.Response{Timestamp: uint64(at), Result: &locuspb.Response_Call{Call: result}}
	case procedure.IsOutcome(err):
		return &locuspb.Response{Timestamp: uint64(at), Error: api.ToProto(err)}
	case api.CodeOf(err) != api.CodeOverloaded:
		err = &api.UnavailableError{Reason: fmt.Sprintf("view %q did not finish: %s", c.q.Function, strings.TrimPrefix(err.Error(), "locus: "))}
	}
	return kvclient.ErrorResponse(err)
}

// snapshot is the reader of a run at a timestamp. It is not safe for concurrent use.
type snapshot struct {
	txn.Reader
	memory *runmemory.Account
	// known has the first values that Get has read, by keyspace and key, because each operation on a table reads its
	// definition. knownBytes is their size.
	known      map[[2]string][]byte
	knownBytes int
}

func (s *snapshot) Get(keyspace string, key []byte) (value []byte, found bool, err error) {
	const entryBytes = 64
	name := [2]string{keyspace, string(key)}
	if value, ok := s.known[name]; ok {
		return bytes.Clone(value), value != nil, nil
	}
	value, found, err = s.Reader.Get(keyspace, key)
	if size := s.knownBytes + entryBytes + len(key) + len(value); err == nil && size <= runmemory.CallBytes {
		s.known[name], s.knownBytes = bytes.Clone(value), size
	}
	return value, found, err
}

// GetMany charges for the values only until the view has them, because a snapshot keeps nothing to validate.
func (s *snapshot) GetMany(wanted ...txn.Key) ([][]byte, error) {
	defer s.memory.Release()
	return s.memory.Meter(fulltx.ReadOnly(s.Reader)).GetMany(wanted...)
}
