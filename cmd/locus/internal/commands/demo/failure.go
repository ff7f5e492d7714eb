package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/base/retry"
)

// failure kills the node that leads most ranges while every range receives writes and that node sells seats. It runs
// the job again, prints how long writes paused, checks the sale, and restarts the node.
func (d *demo) failure(ctx context.Context) error {
	places, err := d.places(ctx, keyspace)
	if err != nil {
		return err
	}
	victim, leads := busiest(places)
	node := slices.IndexFunc(d.cluster.Nodes(), func(n *cluster.Node) bool { return n.Block().Store == uint64(victim) })
	if node < 0 {
		return fmt.Errorf("no node of the demo has store %d", victim)
	}
	records, err := d.firstRecords(ctx, places)
	if err != nil {
		return err
	}
	s, err := d.startSale(ctx, victim)
	if err != nil {
		return err
	}
	defer s.stop()
	d.say("%d buyers compete for seats; a procedure on %s stores each ticket in the table and enqueues its mail", len(buyers), nodeName(node))
	w := startProber(ctx, len(records), func(ctx context.Context, i int) error {
		// Each write repeats the current value, so the job's answer must stay the same.
		_, err := d.db.Keyspace(keyspace).Put(ctx, records[i].Key, records[i].Value)
		return err
	})
	defer w.stop()
	if err := errors.Join(w.awaitAcks(ctx), s.awaitAcks(ctx)); err != nil {
		return err
	}
	if err := d.cluster.Nodes()[node].Kill(); err != nil {
		return err
	}
	killed := time.Now()
	d.say("killed %s (SIGKILL), which led %d of %d ranges", nodeName(node), leads, len(places))

	again, err := d.run(ctx, "running it without that node")
	if err != nil {
		return fmt.Errorf("running the job after the kill: %w", err)
	}
	d.say("the job gives the same answer: it began at the kill and took %s", output.Duration(again.took))
	if err := d.awaitWrites(ctx, w); err != nil {
		return err
	}
	d.reportPause(w, places, victim, time.Since(killed))
	if err := d.awaitWrites(ctx, s.prober); err != nil {
		return err
	}
	if err := d.endSale(ctx, s); err != nil {
		return err
	}
	return d.restart(ctx, node, places)
}

// places returns the ranges of a keyspace in key order. There may be more than the keyspace was created with, because
// large or busy ranges are split.
func (d *demo) places(ctx context.Context, name string) ([]client.RangeInfo, error) {
	ranges, err := d.db.Keyspace(name).Ranges(ctx)
	if err != nil {
		return nil, fmt.Errorf("listing ranges: %w", err)
	}
	return ranges, nil
}

// busiest returns the store that leads most ranges; of several, the one with the lowest id.
func busiest(places []client.RangeInfo) (store client.StoreID, leads int) {
	count := map[client.StoreID]int{}
	for _, p := range places {
		s := p.Leaseholder
		if s == 0 {
			continue
		}
		count[s]++
		if n := count[s]; n > leads || n == leads && s < store {
			store, leads = s, n
		}
	}
	return store, leads
}

// firstRecords returns the first record of each range, in key order.
func (d *demo) firstRecords(ctx context.Context, places []client.RangeInfo) ([]client.Item, error) {
	ks := d.db.Keyspace(keyspace)
	var out []client.Item
	for _, s := range places {
		found := false
		for item, err := range ks.Scan(ctx, ks.Span(s.Start, s.End), client.Limit(1)) {
			if err != nil {
				return nil, fmt.Errorf("reading the first record of a range: %w", err)
			}
			out = append(out, item)
			found = true
		}
		if !found {
			return nil, fmt.Errorf("the range starting at %q is empty", s.Start)
		}
	}
	return out, nil
}

// awaitWrites waits until every range accepts writes again.
func (d *demo) awaitWrites(ctx context.Context, w *prober) error {
	step := d.progress.Step("waiting for writes on every range", 0, progress.Things)
	defer step.Done()
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	err := w.awaitAcks(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("a range accepted no write for %s after the kill", stepTimeout)
	}
	return err
}

func (d *demo) reportPause(w *prober, places []client.RangeInfo, victim client.StoreID, since time.Duration) {
	w.stop()
	lost, acks := w.longest(func(i int) bool { return places[i].Leaseholder == victim })
	other, _ := w.longest(func(i int) bool { return places[i].Leaseholder != victim })
	d.say("writes to its ranges paused for %s at most, those to other ranges for %s (%s writes acknowledged, none failed, %s after the kill)",
		output.Duration(lost), output.Duration(other), output.Count(acks), output.Duration(since))
}

// restart starts the node again and transfers the ranges back that it led before. A leader transfers its lease only to
// a replica that has its whole log, so this proves that the node has caught up. Then the job runs once more, partly on
// this node.
func (d *demo) restart(ctx context.Context, node int, before []client.RangeInfo) error {
	p := d.cluster.Nodes()[node]
	step := d.progress.Step("starting it again", 0, progress.Things)
	defer step.Done()
	begun := time.Now()
	if err := p.Start(ctx); err != nil {
		return err
	}
	ready := time.Since(begun)
	step.Done()
	if _, err := d.awaitHealthy(ctx, "waiting for all replicas"); err != nil {
		return err
	}
	led, err := d.transferBack(ctx, client.StoreID(p.Block().Store), before)
	if err != nil {
		return err
	}
	d.say("started %s again: recovered its data in %s; caught up, and leads its %d ranges again, after %s", nodeName(node),
		output.Duration(ready), led, output.Duration(time.Since(begun)))
	again, err := d.run(ctx, "running it on the node that returned")
	if err != nil {
		return fmt.Errorf("running the job after the node's return: %w", err)
	}
	d.say("the job gives the same answer again, in %s", output.Duration(again.took))
	return nil
}

// transferEvery is the time between two attempts to transfer a range.
const transferEvery = 100 * time.Millisecond

// transferBack makes a store the leaseholder of the ranges that it led before, and returns how many.
func (d *demo) transferBack(ctx context.Context, to client.StoreID, before []client.RangeInfo) (int, error) {
	step := d.progress.Step("giving it back its ranges", 0, progress.Things)
	defer step.Done()
	led := 0
	for _, p := range before {
		if p.Leaseholder != to {
			continue
		}
		if err := d.transfer(ctx, keyspace, p.ID, to); err != nil {
			return 0, err
		}
		led++
	}
	return led, nil
}

// transfer transfers the lease of a range of the named keyspace, and waits until the change is visible. It retries on
// failure, because the store may still lack a part of the log.
func (d *demo) transfer(ctx context.Context, name string, id client.RangeID, to client.StoreID) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for {
		err := d.db.TransferRange(ctx, id, to)
		if err == nil {
			var now []client.RangeInfo
			now, err = d.places(ctx, name)
			if slices.ContainsFunc(now, func(p client.RangeInfo) bool { return p.ID == id && p.Leaseholder == to }) {
				return nil
			}
		}
		if retry.Sleep(ctx, transferEvery) != nil {
			return errors.Join(fmt.Errorf("the lease of range %d was not transferred to store %d", id, to), err)
		}
	}
}
