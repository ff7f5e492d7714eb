package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/engine/writebuffer"
	"github.com/locuskv/locus/raftstore/raftlog"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/member/memory"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/server/rpc"
)

// firstStore is the store id that the node that begins a cluster gives itself.
const firstStore ids.StoreID = 1

const (
	// joinWarnAfter is how long a node tries to join before it logs that it waits, and joinWarnInterval is how often
	// it repeats that. When several nodes are started at once, the first may be a little slower, which is not worth a
	// message.
	joinWarnAfter    = 3 * time.Second
	joinWarnInterval = 30 * time.Second
	// joinRetryInterval is the time between two rounds of join requests.
	joinRetryInterval = 500 * time.Millisecond
)

// openDirectory locks the directory and opens the log and the engine.
func (n *node) openDirectory(context.Context) error {
	err := cmp.Or(engine.CheckDependencies(), n.checkMemory())
	if err != nil {
		return err
	}
	if n.dir, err = openDirectory(n.o.Data, n.o.supports); err != nil {
		return err
	}
	// On a full disk, the log and the engine open with the space of the reserve. A new store creates its reserve once
	// it is open.
	reserve := n.dir.Reserve(n.capacity())
	if n.raftLog, err = raftlog.Open(n.raftLogOptions(reserve)); err != nil {
		return n.openError(err)
	}
	if n.engine, err = engine.OpenBadger(n.engineOptions(reserve)); err != nil {
		return n.openError(err)
	}
	n.buffered = writebuffer.New(n.engine, memory.WriteBuffer)
	n.disk = datadir.NewDisk(n.diskUsage, n.o.MinFreeBytes, n.log)
	if n.o.fileSystem == nil {
		n.disk.UseReserve(reserve, n.engine.CompactionRoom)
	}
	n.loads = load.NewTracker(n.o.MaxRangeRequests, n.o.loadSampling, n.o.loadMinBusy, time.Now)
	return nil
}

// openError turns the format and lock errors of the log and the engine into the node's own types. Damage keeps its
// type.
func (n *node) openError(err error) error {
	var format *raftlog.FormatError
	switch {
	case errors.As(err, &format):
		return &FormatError{Path: n.dir.Path, Have: int(format.Version), Supported: int(format.Known)}
	case errors.Is(err, engine.ErrLocked):
		return &DirectoryInUseError{Path: n.dir.Path}
	case errors.Is(err, engine.ErrCorrupt), errors.As(err, new(*raftlog.CorruptionError)):
		return fmt.Errorf("%w; start with an empty directory and --join, and the cluster copies the data back", err)
	}
	return err
}

// identify determines the node's identity: the one in its log; without one, a new one from the cluster to join;
// without Join, that of the first node of a new cluster. An empty directory with Join begins a cluster only on
// "locus init", however long no node answers.
func (n *node) identify(ctx context.Context) error {
	ident, known, err := raftstore.ReadIdent(n.raftLog)
	switch {
	case err != nil:
		return err
	case known:
		n.ident = ident
		if err := n.dir.Complete(); err != nil {
			return &DirectoryError{Path: n.dir.Path, Cause: err}
		}
		peers, formerAddress := n.dir.ReadPeers()
		n.cmap.AddNodes(peers)
		if err := n.refuseCopy(ctx, formerAddress); err != nil {
			return err
		}
		return n.confirmMembership(ctx)
	case !n.dir.Fresh:
		return &DirectoryError{Path: n.dir.Path, Cause: errors.New("its log has no identity, although it was complete once")}
	case len(n.o.Join) > 0:
		return n.join(ctx)
	}
	return n.bootstrap()
}

// bootstrap begins a cluster.
func (n *node) bootstrap() error {
	if err := n.beginPermissions(); err != nil {
		return err
	}
	n.ident = raftstore.Ident{ClusterID: uuid.NewString(), NodeID: uuid.NewString(), StoreID: firstStore}
	if err := n.beginAt(&locuspb.ClusterVersion{Number: uint32(n.o.supports)}); err != nil {
		return err
	}
	if err := raftstore.Bootstrap(n.buffered, n.raftLog, n.ident, hlc.FromTime(time.Now())); err != nil {
		return fmt.Errorf("server: creating a cluster: %w", err)
	}
	n.log.Info("creating a new cluster", "cluster", n.ident.ClusterID)
	return n.completed()
}

func (n *node) completed() error {
	if err := n.dir.Complete(); err != nil {
		return &DirectoryError{Path: n.dir.Path, Cause: err}
	}
	return nil
}

// join asks the given nodes for a store id until one answers, "locus init" makes this node create the cluster, or
// ctx ends.
func (n *node) join(ctx context.Context) error {
	nodeID := uuid.NewString()
	mac, err := n.o.gossipMAC(nodeID)
	if err != nil {
		return err
	}
	req := &locuspb.JoinRequest{Node: n.joining(nodeID), GossipMac: mac, TlsNodeName: n.o.TLSNodeName}
	defer n.answerWhileJoining()()
	founder, stop := n.awaitInit()
	defer stop()
	begun, quiet := time.Now(), joinWarnAfter
	for {
		resp, err := n.askToJoin(ctx, n.o.Join, req)
		if err == nil {
			return n.joined(nodeID, resp)
		}
		if errors.Is(err, api.ErrPermission) {
			return fmt.Errorf("server: joining: the cluster treats this node's certificate as a client certificate; a node certificate names a host, is valid "+
				"for serverAuth, and has the name that the other nodes are given with --tls-node-name, if any: %w", err)
		}
		if permanent(err) {
			return fmt.Errorf("server: joining: %w", err)
		}
		if waited := time.Since(begun); waited >= quiet {
			n.log.Warn("waiting to join a cluster", "nodes", n.o.Join, "error", err)
			quiet = waited + joinWarnInterval
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("server: none of the nodes %v let this node join: %w", n.o.Join, err)
		case created := <-founder.Create:
			if err := n.bootstrap(); err != nil {
				return err
			}
			created <- n.ident.ClusterID
			return nil
		case <-time.After(joinRetryInterval):
		}
	}
}

// joined makes the identity that the cluster assigned durable.
func (n *node) joined(nodeID string, resp *locuspb.JoinResponse) error {
	n.ident = raftstore.Ident{ClusterID: resp.ClusterId, NodeID: nodeID, StoreID: ids.StoreID(resp.StoreId)}
	n.cmap.AddNodes(resp.Nodes)
	if err := n.dir.WritePeers(resp.Nodes, resp.StoreId); err != nil {
		return &DirectoryError{Path: n.dir.Path, Cause: err}
	}
	if err := n.authority.Begin(resp.AuthPolicy); err != nil {
		return &DirectoryError{Path: n.dir.Path, Cause: plain(err)}
	}
	if err := n.beginAt(resp.ClusterVersion); err != nil {
		return err
	}
	if err := raftstore.WriteIdent(n.raftLog, n.ident); err != nil {
		return fmt.Errorf("server: writing the node's identity: %w", err)
	}
	if len(resp.Nodes) == 2 {
		n.log.Warn("a cluster of two nodes needs both: if either stops or is deleted, the other serves nothing; add a third node")
	}
	n.log.Info("joined", "cluster", n.ident.ClusterID, "store", n.ident.StoreID)
	return n.completed()
}

func (n *node) joining(nodeID string) *locuspb.NodeInfo {
	return &locuspb.NodeInfo{
		NodeId: nodeID, StoreId: uint64(n.ident.StoreID), Address: n.address, HttpAddress: n.httpAddress, Version: n.o.Version,
		Supports: uint32(n.o.supports), Ready: uint32(n.dir.Format()),
	}
}

func joinOne(ctx context.Context, pool *rpc.Pool, address string, req *locuspb.JoinRequest) (*locuspb.JoinResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	conn, err := pool.Get(address, rpc.Control)
	if err != nil {
		return nil, err
	}
	resp, err := locuspb.NewNodeClient(conn).Join(ctx, req)
	if err != nil {
		return nil, api.FromStatus(err)
	}
	return resp, nil
}

// permanent reports whether the cluster has refused the node, so that asking again is of no use.
func permanent(err error) bool {
	switch api.CodeOf(err) {
	case api.CodeClusterMismatch, api.CodeInvalidArgument, api.CodePermission:
		return true
	}
	return false
}

// openDirectory opens a data directory, and reports failures with the error types of this package.
func openDirectory(path string, supports version.Number) (*datadir.Dir, error) {
	d, err := datadir.Open(path, supports)
	switch newer, ok := errors.AsType[*datadir.NewerFormatError](err); {
	case ok:
		return nil, &FormatError{Path: path, Have: newer.Have, Supported: int(supports)}
	case errors.Is(err, vfs.ErrLocked):
		return nil, &DirectoryInUseError{Path: path}
	case err != nil:
		return nil, &DirectoryError{Path: path, Cause: plain(err)}
	}
	return d, nil
}
