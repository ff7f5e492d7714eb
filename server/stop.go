package server

import (
	"context"
	"errors"
	"time"

	"github.com/locuskv/locus/server/internal/member/drain"
)

const (
	// graceTime bounds how long requests under way may take to end.
	graceTime = time.Second
	// closeTime bounds the wait for the store's last checkpoint.
	closeTime = 30 * time.Second
)

var errCrashed = errors.New("server: the machine has crashed")

// stopWhenLeft stops the node once the driver says that it has left the cluster. It ends when the node stops for another
// reason. Stop can't wait for this goroutine, which calls it.
func (n *node) stopWhenLeft() {
	select {
	case <-n.reporter.Left:
		n.log.Info("the node has been decommissioned", "store", n.ident.StoreID)
		_ = n.Stop(context.Background()) // Wait returns the error
	case <-n.background.Done():
	}
}

// stopWithEngine stops the node when its engine has failed. An idle store would not notice what a compaction or the scrub
// has found. Halting the store is not enough in a process that lives on: clients and peers turn to other nodes only once
// this one is unreachable.
func (n *node) stopWithEngine() {
	select {
	case <-n.background.Done():
	case <-n.engine.Failed():
		n.store.Halt(n.engine.Err())
		_ = n.Stop(context.Background()) // Wait and later calls of Stop return the error
	}
}

func (n *node) stop(ctx context.Context) error {
	n.ready.Store(false)
	n.log.Info("node stops", "node", n.ident.NodeID)
	leave := n.gossip.Stop
	if n.o.machine.Crashed() {
		n.store.Halt(errCrashed) // so that the store takes no last checkpoint
		leave = n.gossip.Abort
	}
	if n.failure() == nil {
		n.inspect.WarnOfQuorum()
		_ = n.drain.HandOverToStop(ctx, drain.HandOverTime) // the remaining ranges hold elections
	}
	n.cancel()
	err := leave()
	n.endRequests(ctx)
	n.raft.Close()
	n.ticking()
	err = errors.Join(err, n.closeStore(ctx))
	shutdown, cancel := context.WithTimeout(ctx, graceTime)
	defer cancel()
	if n.http.Shutdown(shutdown) != nil {
		_ = n.http.Close() // a client that holds on to its connection
	}
	n.endBackground()
	return errors.Join(err, n.closeFiles())
}

// endRequests gives requests under way some time to end, and then ends every stream. It does not wait for the streams
// to end by themselves, as GracefulStop does, because clients and peers keep theirs open for as long as they live.
func (n *node) endRequests(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, graceTime)
	defer cancel()
	n.closeDoors(ctx)      // while their requests can still reach this node
	_ = n.listener.Close() // no new connections
	look := time.NewTicker(time.Millisecond)
	defer look.Stop()
	for n.dispatcher.UnderWay() > 0 {
		select {
		case <-look.C:
			continue
		case <-ctx.Done():
		}
		break
	}
	n.grpc.Stop()
	n.procedures.Close()
	n.subscribed.Close()
	n.viewRunner.Close()
	n.runner.Close() // its requests' contexts have ended, but snapshots of the engine may still be open
}

// closeStore takes the last checkpoint and ends the store's workers.
func (n *node) closeStore(ctx context.Context) error {
	n.engine.EndReclaim() // otherwise the checkpoint would wait for it
	done := make(chan struct{})
	n.store.Stop(func() { close(done) })
	select {
	case <-done:
	case <-n.failed:
	case <-time.After(closeTime):
		return errors.New("server: the store's last checkpoint took too long; the next start recovers from an older one")
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// endBackground waits for the goroutines that end with n.background.
func (n *node) endBackground() {
	if n.catalog != nil {
		n.catalog.Close()
	}
	n.wg.Wait()
}

// closeFiles closes what is open on disk, in the reverse order of opening.
func (n *node) closeFiles() error {
	var err error
	if n.executor != nil {
		n.executor.Close()
	}
	if n.functions != nil {
		err = errors.Join(err, n.functions.Close())
	}
	if n.pool != nil {
		n.pool.Close()
	}
	if n.buffered != nil {
		err = errors.Join(err, n.buffered.Close())
	}
	if n.raftLog != nil {
		err = errors.Join(err, n.raftLog.Close())
	}
	err = errors.Join(err, n.auditLog.Close())
	if n.dir != nil {
		err = errors.Join(err, n.dir.Close())
	}
	return err
}

// abandon undoes what a failed start had done.
func (n *node) abandon() {
	if n.doorClient != nil {
		n.closeDoors(n.background)
	}
	n.cancel()
	if n.ticking != nil {
		n.ticking()
	}
	if n.gossip != nil {
		_ = n.gossip.Stop()
	}
	if n.grpc != nil {
		n.grpc.Stop()
	}
	if n.procedures != nil {
		n.procedures.Close()
		n.subscribed.Close()
		n.viewRunner.Close()
	}
	if n.raft != nil {
		n.raft.Close()
	}
	if n.store != nil {
		_ = n.closeStore(context.Background())
	}
	for _, l := range []interface{ Close() error }{closer(n.listener), closer(n.web), closer(n.redis)} {
		if l != nil {
			_ = l.Close()
		}
	}
	n.endBackground()
	if err := n.closeFiles(); err != nil {
		n.log.Warn("closing after a failed start", "error", err)
	}
}

// closer returns a nil interface for a nil listener.
func closer[T interface {
	comparable
	Close() error
}](c T) interface{ Close() error } {
	var zero T
	if c == zero {
		return nil
	}
	return c
}
