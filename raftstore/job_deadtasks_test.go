package raftstore

import (
	"fmt"
	"testing"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Each dead task is counted by one store, whatever happens to it or to its range.
func TestDeadTasksAreCounted(t *testing.T) {
	c := newTestCluster(t, 3)
	c.countCalls(nil)
	want := func(what string, want uint64) {
		t.Helper()
		c.tick(2 * housekeepingTicks)
		got := uint64(0)
		for _, n := range c.nodes {
			for _, i := range n.Ranges() {
				got += i.DeadTasks
			}
		}
		if got != want {
			t.Errorf("%s: %d dead tasks are counted, not %d", what, got, want)
		}
	}
	dead := func(k string) *keyrecord.Record {
		r := taskOf(k, "id")
		r.Body = storefmt.MustMarshal(&locuspb.Task{Function: "add", State: locuspb.Task_DEAD})
		return r
	}
	c.later("a", 0, &locuspb.Task{Function: "add", KeepResult: true})
	want("a task has run", 0)
	c.setRecords(testRange, dead("a"), dead("b"), dead("c"), dead("p"))
	want("tasks have died", 4)
	c.elect(testRange, ids.StoreID(1+c.leaseholder(testRange).id%3))
	want("another leader", 4)
	c.ok(testRange, taskCommand(locuspb.TaskRequest_DISCARD, "a", []byte("id")))
	want("one is discarded", 3)
	c.split(testRange, "m", 20)
	want("a split", 3)
	first := c.leaseholder(testRange).id
	c.elect(testRange, 1+first%3)
	c.ok(testRange, taskCommand(locuspb.TaskRequest_RETRY, "b", []byte("id")))
	want("one is retried", 2)
	c.ok(testRange, taskCommand(locuspb.TaskRequest_DISCARD, "c", []byte("id")))
	c.elect(testRange, first)
	want("a leader returns to a range that has none left", 1)
	var many []*keyrecord.Record
	for i := range recordsPerScan + 5 {
		many = append(many, dead(fmt.Sprint("d", i)))
	}
	c.setRecords(testRange, many...)
	want("more than one step reads", recordsPerScan+6)
}
