package heartbeat

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/peers/leaseholder"
	"github.com/locuskv/locus/server/rpc"
)

// ForwardedKey marks calls that a node has forwarded. The receiver must answer them itself.
const ForwardedKey = "locus-forwarded"

// rangeStore is the part of *raftstore.Store that describes a local replica.
type rangeStore interface {
	Range(id ids.RangeID) (raftstore.RangeInfo, bool)
}

// Finder finds the node that runs the placement driver, which is the leaseholder of the system range. All it knows
// are hints: a node that does not run the driver answers with the address of the one that probably does.
type Finder struct {
	Self   ids.StoreID
	Store  rangeStore
	Map    *clustermap.Map
	Peers  *kvclient.Peers
	Pool   *rpc.Pool
	Gossip func() (address string, ok bool)

	last atomic.Value // address of the node that answered last, as a string
}

// Candidates returns the addresses to ask, the most likely first. The empty address is this node.
func (f *Finder) Candidates() []string {
	var out []string
	add := func(a string) {
		if !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	addStore := func(id ids.StoreID) {
		switch {
		case id == 0:
		case id == f.Self:
			add("")
		default:
			if a, err := f.Peers.Address(id); err == nil {
				add(a)
			}
		}
	}
	if info, ok := f.Store.Range(ids.SystemRange); ok {
		addStore(info.Leader)
	}
	if last, _ := f.last.Load().(string); last != "" {
		add(last)
	}
	if a, ok := f.Gossip(); ok {
		add(a)
	}
	if r, ok := f.Map.Range(ids.SystemRange); ok {
		addStore(r.Leaseholder)
		for _, v := range r.Descriptor.Voters() {
			addStore(v.Store)
		}
	}
	for _, n := range f.Map.Nodes() {
		addStore(ids.StoreID(n.StoreId))
	}
	add("")
	return out
}

// hint returns the most likely address of the driver's node, other than this one; empty if none is known.
func (f *Finder) hint() string {
	return cmp.Or(f.Candidates()...)
}

// takeLast returns the address of the other node whose driver answered last, if the driver has not run here since. The
// next call returns "" unless another node's driver has answered in between.
func (f *Finder) takeLast() string {
	last, _ := f.last.Swap("").(string)
	return last
}

// AskDriver calls local if the driver runs here, else remote at the nodes that may run it, in turn, over connections
// of a class. It follows the addresses in their answers. If no driver answers, it returns the last error.
func AskDriver[T any](ctx context.Context, f *Finder, class rpc.Class, local func(ctx context.Context) (T, error), remote func(ctx context.Context, conn grpc.ClientConnInterface) (T, error)) (T, error) {
	var zero T
	var last error
	queue := f.Candidates()
	asked := make(map[string]bool)
	for len(queue) > 0 && ctx.Err() == nil {
		address := queue[0]
		queue = queue[1:]
		if asked[address] {
			continue
		}
		asked[address] = true
		v, err := AskOne(ctx, f, class, address, local, remote)
		if err == nil {
			f.last.Store(address)
			return v, nil
		}
		var other *api.NotDriverError
		var stray *api.ClusterMismatchError // a node of another cluster is at the address (rule L21)
		switch {
		case errors.As(err, &other):
			if other.Address != "" {
				queue = slices.Insert(queue, 0, other.Address)
			}
		case errors.As(err, &stray):
		case !message.Retryable(err):
			return zero, err
		case !unknownOutcome(last): // an error of unknown outcome is not replaced by one of a call that was not executed
			last = err
		}
	}
	if ctx.Err() != nil {
		return zero, ctx.Err()
	}
	if last == nil {
		last = &api.UnavailableError{Reason: "no node runs the placement driver at the moment"}
	}
	return zero, last
}

func AskOne[T any](ctx context.Context, f *Finder, class rpc.Class, address string, local func(ctx context.Context) (T, error), remote func(ctx context.Context, conn grpc.ClientConnInterface) (T, error)) (T, error) {
	if address == "" {
		return local(ctx)
	}
	var zero T
	if err := f.Peers.Watchdog.Check(address); err != nil { // unlike the error of a call, this one says that nothing was sent
		return zero, err
	}
	conn, err := f.Pool.Get(address, class)
	if err != nil {
		return zero, err
	}
	if err := rpc.Connected(ctx, conn, kvclient.TryTimeout); err != nil {
		return zero, err
	}
	v, err := remote(metadata.AppendToOutgoingContext(ctx, ForwardedKey, "1"), f.Peers.Watchdog.Conn(address, conn))
	if err != nil {
		return zero, kvclient.AsRetryable(ctx, err)
	}
	return v, nil
}

// Forwarded reports whether another node forwarded the call.
func Forwarded(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, ForwardedKey)) > 0
}

// driverSearch is how long a node looks for a driver before it returns an error. This node may be cut off from a
// driver that other nodes reach, so the caller should try another one.
const driverSearch = 5 * time.Second

// unknownOutcome reports whether a call that failed with err may have been executed.
func unknownOutcome(err error) bool { return api.CodeOf(err) == api.CodeRetry }

// UntilDriver repeats a call of AskDriver while no driver answers, for driverSearch. If the call may have been
// executed, it goes on until ctx ends, because its caller could not tell the outcome. Only for calls that may be
// repeated.
func UntilDriver[T any](ctx context.Context, call func(ctx context.Context) (T, error)) (v T, err error) {
	search := leaseholder.Search{Deadline: time.Now().Add(driverSearch)}
	err = search.Run(ctx, func() (err error) {
		if v, err = call(ctx); unknownOutcome(err) {
			search.Deadline = time.Time{}
		}
		return err
	})
	return v, err
}
