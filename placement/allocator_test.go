package placement

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// TestPlan runs the stories in testdata. Each has an input and the plan that results from it:
//
//	stores s1 s2 s3?          (s3? is suspect, s3x dead, s3% has a full disk, s3& is nearly full, s3@9 has a load of 9)
//	r1 lead=s1: s1 s2 s3+     a range led by s1 with voters on s1 and s2 and a learner on s3
//
// Also s3- is leaving, s3^ draining, s3/a in zone a, and s3/eu/a in zone a of region eu.
// The command "explain" prints the explanations too.
//
// Marks behind a replica: + learner, > incoming voter, < outgoing voter, ~ not caught up, ! not heard from, # damaged,
// * damaged and to be repaired, $ its removal was refused. The id of the replica on store s is s.
//
// Options of a range: lead, wanted, bytes, held (an operator failed a moment ago), leaseheld (its lease was moved a
// moment ago), adding=sN (pending), split=KEY (proposed for its size), busy=KEY (proposed for its load), splitting=KEY
// (pending), work=MILLISECONDS, zones=a,b, leasezone=a, regions=eu,us, leaseregion=eu, strict, awaited.
func TestPlan(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) { datadriven.RunTest(t, path, playStory) })
}

func playStory(t *testing.T, td *datadriven.TestData) string {
	if td.Cmd != "plan" && td.Cmd != "explain" {
		t.Fatalf("unknown command %q", td.Cmd)
	}
	v := &View{Settled: !td.HasArg("unsettled")}
	for line := range strings.Lines(td.Input) {
		parseLine(t, v, strings.TrimSpace(line))
	}
	var out strings.Builder
	for _, op := range Plan(v, Limits{Splits: 2}) {
		fmt.Fprintf(&out, "r%d: %s (%s)\n", op.RangeId, stepString(op), op.Reason)
	}
	for _, e := range Explain(v, Limits{Splits: 2}, func(*RangeView) bool { return td.Cmd == "explain" }) {
		fmt.Fprintf(&out, "%s: wanted %q, fault %q, next %q, waits %q\n", e.Range, e.Wanted, e.Fault, e.Next, e.Waits)
	}
	if out.Len() == 0 {
		return "nothing\n"
	}
	return out.String()
}

func stepString(op *locuspb.Operator) string {
	switch s := op.Step.(type) {
	case *locuspb.Operator_AddLearner:
		return fmt.Sprintf("add learner on s%d", s.AddLearner.StoreId)
	case *locuspb.Operator_Replace:
		return fmt.Sprintf("promote %v remove %v", s.Replace.Promote, s.Replace.Remove)
	case *locuspb.Operator_Remove:
		return fmt.Sprintf("remove %d", s.Remove.ReplicaId)
	case *locuspb.Operator_Transfer:
		return fmt.Sprintf("transfer to s%d", s.Transfer.StoreId)
	case *locuspb.Operator_Split:
		return fmt.Sprintf("split at %s", s.Split.Key)
	}
	return fmt.Sprintf("%T", op.Step)
}

func parseLine(t *testing.T, v *View, line string) {
	head, rest, ranged := strings.Cut(line, ":")
	words := strings.Fields(head)
	if !ranged {
		for _, w := range words[1:] {
			v.Stores = append(v.Stores, parseStore(t, w))
		}
		return
	}
	r := RangeView{
		Desc: &topology.Descriptor{
			ID: ids.RangeID(parseID(t, words[0], "r")), NextReplica: 100, Epoch: topology.Epoch{Conf: 1, Bounds: 1},
		},
		Applied: 10_000,
	}
	for _, w := range strings.Fields(rest) {
		parseReplica(t, &r, w)
	}
	for _, w := range words[1:] {
		name, value, _ := strings.Cut(w, "=")
		switch name {
		case "lead":
			r.Leader = ids.StoreID(parseID(t, value, "s"))
		case "wanted":
			r.Wanted = int(parseID(t, value, ""))
		case "bytes":
			r.Bytes = parseID(t, value, "")
		case "work":
			r.Work = time.Duration(parseID(t, value, "")) * time.Millisecond
		case "zones":
			r.Zones = strings.Split(value, ",")
		case "leasezone":
			r.LeaseZone = value
		case "regions":
			r.Regions = strings.Split(value, ",")
		case "leaseregion":
			r.LeaseRegion = value
		case "awaited":
			r.awaited = true
		case "strict":
			r.Strict = true
		case "held":
			r.BackingOff = true
		case "leaseheld":
			r.LeaseCooldown = true
		case "adding":
			r.Pending = addLearner(ids.StoreID(parseID(t, value, "s")))
		case "split":
			r.Split = &locuspb.SplitWish{Key: []byte(value), Reason: "too large"}
		case "busy":
			r.Split = &locuspb.SplitWish{Key: []byte(value), Reason: "too busy", Requests: 3000}
		case "splitting":
			r.Pending = splitAt([]byte(value), 99)
		default:
			t.Fatalf("unknown option %q", w)
		}
	}
	v.Ranges = append(v.Ranges, r)
}

func parseStore(t *testing.T, w string) StoreView {
	s := StoreView{Capacity: 100 << 30, Available: 50 << 30, MinFree: 5 << 30}
	w, s.Zone, _ = strings.Cut(w, "/")
	if region, zone, ok := strings.Cut(s.Zone, "/"); ok {
		s.Region, s.Zone = region, zone
	}
	if name, load, ok := strings.Cut(w, "@"); ok {
		w, s.Requests = name, parseID(t, load, "")
	}
	id := w[:len(w)-1]
	switch w[len(w)-1] {
	case '?':
		s.State, w = Suspect, id
	case 'x':
		s.State, w = Dead, id
	case '%':
		s.Available, w = 1<<30, id
	case '-':
		s.Leaving, w = true, id
	case '^':
		s.Draining, w = true, id
	case '&':
		s.NearlyFull, w = true, id
	}
	s.ID = ids.StoreID(parseID(t, w, "s"))
	return s
}

func parseReplica(t *testing.T, r *RangeView, w string) {
	name := strings.TrimRight(w, "+><~!#*$")
	id := parseID(t, name, "s")
	rep := topology.Replica{Store: ids.StoreID(id), ID: ids.ReplicaID(id), Role: topology.Voter}
	progress := Progress{Replica: rep.ID, Match: r.Applied - 100, Active: true}
	for _, mark := range w[len(name):] {
		switch mark {
		case '+':
			rep.Role = topology.Learner
		case '>':
			rep.Role = topology.VoterIncoming
		case '<':
			rep.Role = topology.VoterOutgoing
		case '~':
			progress.Match = r.Applied - 1000
		case '*':
			r.ToRepair = append(r.ToRepair, rep.ID)
			fallthrough
		case '#':
			r.Damaged = append(r.Damaged, rep.ID)
		case '$':
			r.Kept, r.Refusal = append(r.Kept, rep.ID), "history"
		case '!':
			progress.Active = false
		}
	}
	r.Desc.Replicas = append(r.Desc.Replicas, rep)
	r.Progress = append(r.Progress, progress)
}

func parseID(t *testing.T, s, prefix string) uint64 {
	n, err := strconv.ParseUint(strings.TrimPrefix(s, prefix), 10, 64)
	if err != nil {
		t.Fatalf("%q is no number: %v", s, err)
	}
	return n
}

// TestPlanIsPure checks that equal inputs give equal plans, and that Plan does not change its input.
func TestPlanIsPure(t *testing.T) {
	v := randomInput(rand.New(rand.NewPCG(1, 2)), 200, 10)
	before := fmt.Sprintf("%+v", v)
	one, two := fmt.Sprint(Plan(v, Limits{})), fmt.Sprint(Plan(v, Limits{}))
	if one != two {
		t.Errorf("two plans of one input:\n%s\n%s", one, two)
	}
	if after := fmt.Sprintf("%+v", v); after != before {
		t.Error("the input has changed")
	}
}

// TestPlanBounds checks on random inputs that each range gets at most one operator and that the limits are kept.
func TestPlanBounds(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 3))
		v := randomInput(rng, 1+rng.IntN(200), 1+rng.IntN(12))
		lim := Limits{FillsPerStore: 1, Moves: 3, Transfers: 5, Splits: 4}
		seen := map[uint64]bool{}
		filling := map[uint64]int{}
		splits := 0
		for _, op := range Plan(v, lim) {
			if seen[op.RangeId] {
				t.Fatalf("seed %d: two operators for range %d", seed, op.RangeId)
			}
			seen[op.RangeId] = true
			r := v.Ranges[op.RangeId-1]
			if r.BackingOff || r.Pending != nil || r.Leader == 0 || r.Desc.Joint() {
				t.Fatalf("seed %d: %v for a range that must be left alone: %+v", seed, op, r)
			}
			if s := op.GetSplit(); s != nil {
				splits++
				if splits > lim.Splits || r.Split == nil {
					t.Fatalf("seed %d: %d splits at once, the last of %+v", seed, splits, r)
				}
			}
			if add := op.GetAddLearner(); add != nil {
				filling[add.StoreId]++
				if filling[add.StoreId] > fillLarge {
					t.Fatalf("seed %d: %d learners for store %d at once", seed, filling[add.StoreId], add.StoreId)
				}
				if _, has := r.Desc.On(ids.StoreID(add.StoreId)); has {
					t.Fatalf("seed %d: a second replica on store %d", seed, add.StoreId)
				}
			}
		}
	}
}

// randomInput is a cluster in a random state.
func randomInput(rng *rand.Rand, ranges, stores int) *View {
	v := &View{Settled: true}
	for i := range stores {
		state := Up
		if rng.IntN(6) == 0 {
			state = Liveness(rng.IntN(3))
		}
		v.Stores = append(v.Stores, StoreView{ID: ids.StoreID(i + 1), State: state})
	}
	for i := range ranges {
		d := &topology.Descriptor{ID: ids.RangeID(i + 1), Span: keys.Span{}, Epoch: topology.Epoch{Conf: 1, Bounds: 1}}
		r := RangeView{Desc: d, Applied: 5000, BackingOff: rng.IntN(20) == 0}
		for j, at := range rng.Perm(stores)[:min(stores, 1+rng.IntN(4))] {
			rep := topology.Replica{Store: ids.StoreID(at + 1), ID: ids.ReplicaID(j + 1), Role: topology.Voter}
			if j > 0 && rng.IntN(4) == 0 {
				rep.Role = topology.Role(1 + rng.IntN(4))
			}
			d.Replicas = append(d.Replicas, rep)
			r.Progress = append(r.Progress, Progress{Replica: rep.ID, Match: ids.Index(5000 - rng.IntN(400)), Active: rng.IntN(8) > 0})
		}
		if rng.IntN(10) > 0 {
			r.Leader = d.Replicas[0].Store
		}
		if rng.IntN(10) == 0 {
			r.Pending = addLearner(ids.StoreID(1 + rng.IntN(stores)))
		}
		if rng.IntN(10) == 0 {
			r.Split = &locuspb.SplitWish{Key: []byte("m"), Reason: "too large"}
		}
		v.Ranges = append(v.Ranges, r)
	}
	return v
}

// evenInput is a large, healthy cluster with replicas placed at random.
func evenInput(ranges, stores int) *View {
	rng := rand.New(rand.NewPCG(9, 9))
	v := &View{Settled: true}
	for i := range stores {
		v.Stores = append(v.Stores, StoreView{ID: ids.StoreID(i + 1), State: Up})
	}
	for i := range ranges {
		d := &topology.Descriptor{ID: ids.RangeID(i + 1), Epoch: topology.Epoch{Conf: 1, Bounds: 1}}
		r := RangeView{Desc: d, Applied: 5000, Bytes: 64 << 20}
		for j, at := range rng.Perm(stores)[:3] {
			d.Replicas = append(d.Replicas, topology.Replica{Store: ids.StoreID(at + 1), ID: ids.ReplicaID(j + 1), Role: topology.Voter})
			r.Progress = append(r.Progress, Progress{Replica: ids.ReplicaID(j + 1), Match: 5000, Active: true})
		}
		r.Leader = d.Replicas[0].Store
		v.Ranges = append(v.Ranges, r)
	}
	return v
}

// BenchmarkPlan plans for 10,000 ranges on 100 stores, with none, one and ten stores dead. Replicas are placed at
// random, so that there is balancing to do.
func BenchmarkPlan(b *testing.B) {
	for _, dead := range []int{0, 1, 10} {
		b.Run(fmt.Sprintf("dead=%d", dead), func(b *testing.B) {
			v := evenInput(10_000, 100)
			for i := range dead {
				v.Stores[i].State = Dead
			}
			b.ReportAllocs()
			for b.Loop() {
				if len(Plan(v, Limits{})) == 0 {
					b.Fatal("nothing planned")
				}
			}
		})
	}
}

// ledByTheFirst returns a cluster with six ranges on three stores, all led by the first.
func ledByTheFirst(stores ...StoreView) *View {
	v := &View{Settled: true, Stores: stores}
	for i := range 6 {
		d := &topology.Descriptor{ID: ids.RangeID(10 + i), Span: keys.Span{Start: []byte{byte(i)}, End: []byte{byte(i + 1)}}, NextReplica: 4}
		r := RangeView{Desc: d, Leader: 1, Applied: 5}
		for s := range 3 {
			rep := topology.Replica{Store: ids.StoreID(s + 1), ID: ids.ReplicaID(s + 1), Role: topology.Voter}
			d.Replicas = append(d.Replicas, rep)
			r.Progress = append(r.Progress, Progress{Replica: rep.ID, Match: 5, Active: true})
		}
		v.Ranges = append(v.Ranges, r)
	}
	return v
}

// TestANewStoreGetsLargeRanges: by count and cost alone it would get only the empty ranges, and none of the data.
func TestANewStoreGetsLargeRanges(t *testing.T) {
	v := evenInput(40, 3)
	for i := range v.Ranges {
		v.Ranges[i].Bytes = 0
		if i >= 38 {
			v.Ranges[i].Bytes = 600 << 20
		}
	}
	v.Stores = append(v.Stores, StoreView{ID: 4})
	var moved []uint64
	for _, op := range Plan(v, Limits{}) {
		if op.GetAddLearner() != nil {
			moved = append(moved, v.Ranges[op.RangeId-1].Bytes)
		}
	}
	require.Equal(t, []uint64{600 << 20, 0, 0, 0}, moved, "the second large range would only turn the difference around")
}

// TestLeasesLeaveAStoreThatNobodyCanConnectTo: the certificate of a store has expired, and new clients could not reach
// the ranges that it leads. If that holds for all stores, the leases stay where they are.
func TestLeasesLeaveAStoreThatNobodyCanConnectTo(t *testing.T) {
	for _, c := range []struct{ second, third bool }{{false, false}, {true, false}, {true, true}} {
		v := ledByTheFirst(StoreView{ID: 1, Unreachable: true}, StoreView{ID: 2, Unreachable: c.second}, StoreView{ID: 3, Unreachable: c.third})
		to := map[uint64]int{}
		for _, op := range Plan(v, Limits{}) {
			to[op.GetTransfer().GetStoreId()]++
		}
		want := map[uint64]int{2: 3, 3: 3}
		if c.second {
			want = map[uint64]int{3: 6}
		}
		if c.third {
			want = map[uint64]int{}
		}
		if !maps.Equal(to, want) {
			t.Errorf("%+v: leases go to %v, want %v", c, to, want)
		}
	}
}

// TestNoLeaseForAStoreWhoseClockIsOff checks that a store whose clock is off gets no lease, and that leases still go to
// other stores.
func TestNoLeaseForAStoreWhoseClockIsOff(t *testing.T) {
	moved := 0
	for _, op := range Plan(ledByTheFirst(StoreView{ID: 1}, StoreView{ID: 2, ClockOff: true}, StoreView{ID: 3}), Limits{}) {
		if to := op.GetTransfer().GetStoreId(); to == 2 {
			t.Fatalf("%v", op)
		} else if to == 3 {
			moved++
		}
	}
	if moved == 0 {
		t.Fatal("no lease goes to the one other store that can lead")
	}
}
