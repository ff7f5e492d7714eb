//go:build integration && unix

package server

// NB: bench/versions copies this file into older commits, back to fd907e0f, so it must compile there too.

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/server/internal/dispatch"
	"github.com/locuskv/locus/udf/wasm"
)

var (
	callModule  = flag.String("call.module", "", "the app's module; if the file is missing, this version builds it")
	callProfile = flag.String("call.profile", "", "the file for the CPU profile of the last case's measured turns")
	callTurns   = flag.Int("call.turns", 0, "measure only so many turns, after a single turn of warm-up")
	callParity  = flag.Int("call.parity", 0, "0 or 1: the half of each second in which this process makes calls")
)

// ticketsSource is the README's app, with a view of one row and a procedure that creates seats.
const ticketsSource = `
import { FunctionError, procedure, queue, table, view } from "@locuskv/functions";

type Seat = { id: number; price: number; buyer?: string };
const seats = table<Seat>("seats", { key: ["id:integer"], indexes: { byBuyer: ["buyer:string?"] }, required: ["price"] });
const mail = queue<string>("mail");

export const reserve = procedure((tx, order: { id: number; buyer: string }) => {
  const seat = seats.get(tx, order.id);
  if (!seat || seat.buyer) throw new FunctionError(1, "the seat is not free");
  mail.enqueue(tx, ` + "`To ${order.buyer}: seat ${order.id} is yours.`" + `);
  return seats.update(tx, order.id, { buyer: order.buyer });
});
export const mine = view((tx, buyer: string) => [...seats.scan(tx, { index: "byBuyer", equal: [buyer] })]);

export const seat = view((tx, id: number) => seats.get(tx, id));
export const stock = procedure((tx, batch: Seat[]) => {
  for (const seat of batch) seats.insert(tx, seat);
  return batch.length;
});
`

const (
	callsInFlight = 64
	// The first ownedSeats seats are sold from the start, four to each owner. The free seats follow them.
	ownedSeats = 20_000
	seatOwners = ownedSeats / 4
	// callTurn is the part of each second in which calls begin. Another version can use the other part.
	callTurn = time.Second / 2
	// salesPerTurn gives all versions the same number of rows, jobs and outcomes, however fast they are.
	salesPerTurn = 1000
	// automaticKeyLife is the deadline of the idempotency keys that the HTTP clients make by default.
	automaticKeyLife = 90 * time.Second
)

// callCase is a case of BenchmarkCallAtLeaseholder.
type callCase struct {
	name, function string
	// call appends the argument of the call with a number, and its only correct result.
	call          func(n int, argument, result []byte) (_, _ []byte)
	sells, drains bool
	warmUp, turns int
}

// BenchmarkCallAtLeaseholder measures the CPU time of a call, from the leaseholder's dispatcher to the response. The three
// nodes are in this process, so the time of a sale includes the followers. Every result is checked.
//
//	go test -tags integration ./server -run '^$' -bench CallAtLeaseholder/seat -call.module /tmp/tickets.wasm
func BenchmarkCallAtLeaseholder(b *testing.B) {
	module := ticketsModule(b)
	for _, c := range []callCase{
		{name: "mine", function: "mine", call: mineCall, warmUp: 2, turns: 20},
		{name: "seat", function: "seat", call: seatCall, warmUp: 2, turns: 20},
		// This case ends before an outcome expires, and leaves the jobs in the queue.
		{name: "bare-sale", function: "reserve", call: saleCall, sells: true, warmUp: 2, turns: 30},
		// Expired outcomes are deleted once a minute. After the warm-up, each such scan deletes those of a whole minute.
		{name: "sale", function: "reserve", call: saleCall, sells: true, drains: true, warmUp: 150, turns: 120},
	} {
		if *callTurns > 0 {
			c.warmUp, c.turns = 1, *callTurns
		}
		b.Run(c.name, func(b *testing.B) { c.measure(b, module) })
	}
}

func mineCall(n int, argument, result []byte) (_, _ []byte) {
	owner := scatter(n, seatOwners)
	result = append(result, '[')
	for id := owner; id < ownedSeats; id += seatOwners {
		result = append(appendOwnedSeat(result, id), ',')
	}
	result[len(result)-1] = ']'
	return append(appendNumbered(argument, `"owner`, owner), '"'), result
}

func seatCall(n int, argument, result []byte) (_, _ []byte) {
	id := scatter(n, ownedSeats)
	return appendNumbered(argument, "", id), appendOwnedSeat(result, id)
}

func saleCall(n int, argument, result []byte) (_, _ []byte) {
	id, buyer := ownedSeats+n, scatter(n, seatOwners)
	return fmt.Appendf(argument, `{"id":%d,"buyer":"buyer%d"}`, id, buyer),
		fmt.Appendf(result, `{"buyer":"buyer%d","id":%d,"price":40}`, buyer, id)
}

// scatter spreads successive numbers over [0, size), by a prime.
func scatter(n, size int) int { return n * 7919 % size }

// appendOwnedSeat appends a row. It avoids fmt, whose time would be a noticeable part of a view's.
func appendOwnedSeat(to []byte, id int) []byte {
	to = appendNumbered(to, `{"id":`, id)
	to = appendNumbered(to, `,"price":40,"buyer":"owner`, id%seatOwners)
	return append(to, `"}`...)
}

func appendNumbered(to []byte, prefix string, n int) []byte {
	return strconv.AppendInt(append(to, prefix...), int64(n), 10)
}

func (c callCase) measure(b *testing.B, module appclient.Module) {
	cluster, db := ticketsCluster(b, module)
	seats := ownedSeats
	if c.sells {
		seats += (c.warmUp + c.turns) * salesPerTurn
	}
	stockSeats(b, db, seats)

	caller := newDirectCaller(b, cluster, c)
	var drained atomic.Int64
	if c.drains {
		drainMail(b, db, &drained)
	}
	run := func(turns int) {
		for range turns {
			caller.turn(b)
		}
		if c.drains {
			eventually(b, "an empty queue", func() bool { return b.Failed() || drained.Load() == int64(caller.sent) })
		}
	}
	run(c.warmUp)

	profile := *callProfile
	if profile == "" {
		profile = filepath.Join(b.TempDir(), "cpu")
	}
	var samples bytes.Buffer
	require.NoError(b, pprof.StartCPUProfile(&samples), "use -call.profile instead of -cpuprofile")
	defer pprof.StopCPUProfile()

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	first, began := caller.sent, processTime(b)
	run(c.turns)
	calls, used := float64(caller.sent-first), processTime(b)-began
	runtime.ReadMemStats(&after)
	pprof.StopCPUProfile()
	require.NoError(b, os.WriteFile(profile, samples.Bytes(), 0o644))

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(calls, "calls")
	b.ReportMetric(float64(used.Microseconds())/calls, "cpu-µs/call")
	b.ReportMetric(float64(after.Mallocs-before.Mallocs)/calls, "allocs/call")
	b.ReportMetric(float64(caller.fuel)/float64(caller.sent), "fuel/call")
	if c.sells {
		b.ReportMetric(sequencerMicroseconds(b, profile)/calls, "sequencer-µs/call")
	}
}

// sequencerMicroseconds returns the time of a CPU profile's samples in sequencers. That includes the commands of the
// queue's worker, and the deletion of outcomes.
func sequencerMicroseconds(b *testing.B, profile string) (total float64) {
	top := commandOutput(b, "", "go", "tool", "pprof", "-top", "-cum", "-unit=us", "-nodefraction=0", profile)

	// The samples in a guest's machine code have no stack. During sales, guests run only in the sequencer.
	for _, function := range []string{"/raftstore.(*sequencer).step", "runtime._ExternalCode"} {
		row := regexp.MustCompile(`(\d+)us +[\d.]+% +\S*` + regexp.QuoteMeta(function) + `\n`).FindStringSubmatch(top)
		require.NotNil(b, row, "the profile has no samples in %s:\n%s", function, top)
		us, err := strconv.ParseFloat(row[1], 64)
		require.NoError(b, err)
		total += us
	}
	return total
}

// ticketsModule reads the app's module, or builds it as a user does.
func ticketsModule(b *testing.B) appclient.Module {
	code, err := os.ReadFile(*callModule)
	if errors.Is(err, os.ErrNotExist) {
		dir := b.TempDir()
		locus, app := filepath.Join(dir, "locus"), filepath.Join(dir, "app")
		commandOutput(b, "", "go", "build", "-buildvcs=false", "-o", locus, "../cmd/locus")
		commandOutput(b, dir, locus, "fn", "new", "--lang", "ts", "app")
		require.NoError(b, os.WriteFile(filepath.Join(app, "main.ts"), []byte(ticketsSource), 0o644))
		commandOutput(b, app, testflag.Program(b, "npm"), "install", "--omit=dev", "--no-audit")
		commandOutput(b, app, locus, "fn", "build")

		code, err = os.ReadFile(filepath.Join(app, "app.wasm"))
		if err == nil && *callModule != "" {
			err = os.WriteFile(*callModule, code, 0o644)
		}
	}
	require.NoError(b, err)

	definition, err := wasm.Definition(b.Context(), code)
	require.NoError(b, err)
	return appclient.Module{Code: code, Definition: definition}
}

func commandOutput(b *testing.B, dir, name string, args ...string) string {
	cmd := exec.CommandContext(b.Context(), name, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(b, err, "%s", out)
	return string(out)
}

// ticketsCluster starts three nodes, and deploys the app. Its range never splits.
func ticketsCluster(b *testing.B, module appclient.Module) (*testCluster, *client.DB) {
	cluster := startCluster(b, 3, func(o *Options) {
		o.SmallFiles = false
		o.MaxRangeBytes = 1 << 30
		o.MaxRangeRequests = 1 << 40
	})
	db, err := client.Open(b.Context(), client.Options{Addrs: []string{cluster.nodes()[0].Addr()}, Timeout: testTimeout})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, db.Close()) })

	replicated := func() bool {
		s, err := db.Status(b.Context())
		return err == nil && s.LiveNodes == 3 && s.UnderReplicated == 0 && s.WantedReplicas == 3
	}
	eventually(b, "three replicas of everything", replicated)
	_, err = appclient.Deploy(b.Context(), db, "tickets", module, appclient.Options{})
	require.NoError(b, err)
	eventually(b, "three replicas of the app", replicated)
	return cluster, db
}

// stockSeats creates the seats [0, count).
func stockSeats(b *testing.B, db *client.DB, count int) {
	const batch, atOnce = 50, 4
	type seat struct {
		ID    int    `json:"id"`
		Price int    `json:"price"`
		Buyer string `json:"buyer,omitempty"`
	}
	stock := client.NewFunc[[]seat, int]("stock")
	require.NoError(b, parallel.Limited(b.Context(), count/batch, atOnce, func(ctx context.Context, i int) error {
		var seats []seat
		for id := i * batch; id < (i+1)*batch; id++ {
			s := seat{ID: id, Price: 40}
			if id < ownedSeats {
				s.Buyer = fmt.Sprint("owner", id%seatOwners)
			}
			seats = append(seats, s)
		}
		_, err := stock.Call(ctx, db.App("tickets"), seats)
		return err
	}))
}

// drainMail claims, checks, acknowledges and counts the jobs of the app's queue, until the benchmark ends.
func drainMail(b *testing.B, db *client.DB, drained *atomic.Int64) {
	ctx := b.Context()
	mail, err := queue.Open(ctx, db, "tickets", "mail", queue.Options{})
	require.NoError(b, err)

	takeBatch := func() error {
		jobs, err := mail.PollBatch(ctx, 256, time.Second)
		if errors.Is(err, queue.ErrNoJob) {
			return nil
		} else if err != nil {
			return err
		}
		var receipts []string
		for _, job := range jobs {
			if !strings.HasPrefix(string(job.Payload), "To buyer") {
				return fmt.Errorf("a job has the payload %q", job.Payload)
			}
			receipts = append(receipts, job.Text())
		}
		ended, err := mail.AckBatch(ctx, receipts)
		drained.Add(int64(len(receipts) - len(ended)))
		return err
	}

	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		var err error
		for err == nil {
			err = takeBatch()
		}
		if ctx.Err() == nil {
			b.Error(err)
		}
	}()
	b.Cleanup(func() {
		<-stopped
		mail.Close()
	})
}

// directCaller passes calls to the dispatcher of the app's leaseholder.
type directCaller struct {
	callCase
	cluster *testCluster
	home    []byte
	answers chan *locuspb.Response
	// slots has the calls in flight, by the IDs of their requests.
	slots [callsInFlight]struct {
		number         uint64 // in the session
		argument, want []byte
	}
	sent int
	fuel uint64
}

func newDirectCaller(b *testing.B, cluster *testCluster, c callCase) *directCaller {
	n := cluster.nodes()[0]
	keyspace, known := n.cmap.Keyspace("tickets")
	require.True(b, known)
	c.function = "tickets:" + c.function
	return &directCaller{
		callCase: c,
		cluster:  cluster,
		home:     message.Layout(keyspace).Encode([]byte(appfmt.Reserved)),
		answers:  make(chan *locuspb.Response, callsInFlight),
	}
}

// turn waits for this process's next turn, and keeps callsInFlight calls in flight until it ends.
func (d *directCaller) turn(b *testing.B) {
	offset := time.Duration(*callParity) * callTurn
	begin := time.Now().Add(-offset).Truncate(2 * callTurn).Add(2*callTurn + offset)
	time.Sleep(time.Until(begin))

	var over atomic.Bool
	defer time.AfterFunc(callTurn, func() { over.Store(true) }).Stop()
	last := d.sent + salesPerTurn
	more := func() bool {
		if d.sells {
			return d.sent < last
		}
		return !over.Load()
	}

	// The lease may have moved since the last turn. If it moves during a turn, the benchmark fails.
	var leaseholder *node
	route := locuspb.Request{Session: &locuspb.Session{Id: []byte("benchmark caller")}}
	eventually(b, "a leaseholder", func() bool {
		for _, leaseholder = range d.cluster.nodes() {
			if info, ok := leaseholder.store.Lookup(d.home); ok && info.Leaseholder {
				route.RangeId, route.BoundsEpoch = uint64(info.Descriptor.ID), info.Descriptor.Epoch.Bounds
				return true
			}
		}
		return false
	})
	route.Session.FirstAttempt = uint64(leaseholder.clock.Now())

	ctx := b.Context()
	done := func(resp *locuspb.Response) { d.answers <- resp }
	send := func(slot uint64) { leaseholder.dispatcher.Do(ctx, d.request(slot, &route), dispatch.FromClient, done) }
	for slot := range uint64(callsInFlight) {
		send(slot)
	}
	for inFlight := callsInFlight; inFlight > 0; {
		resp := <-d.answers
		slot := &d.slots[resp.Id]
		if !bytes.Equal(resp.GetCall().GetResult(), slot.want) {
			b.Fatalf("%s(%s) returns %s instead of %s", d.function, slot.argument, resp, slot.want)
		}
		d.fuel += resp.GetCall().Fuel

		if more() {
			send(resp.Id)
		} else {
			inFlight--
		}
	}
}

// request makes the next call in a free slot. route has the fields that all calls of a turn share.
func (d *directCaller) request(id uint64, route *locuspb.Request) *locuspb.Request {
	slot := &d.slots[id]
	slot.argument, slot.want = d.call(d.sent, make([]byte, 0, 48), slot.want[:0])
	d.sent++
	slot.number = uint64(d.sent)

	session := &locuspb.Session{
		Id: route.Session.Id, Number: slot.number, Floor: slot.number, FirstAttempt: route.Session.FirstAttempt,
	}
	for i := range d.slots {
		session.Floor = min(session.Floor, max(1, d.slots[i].number))
	}

	req := &locuspb.Request{
		Id: id, RangeId: route.RangeId, BoundsEpoch: route.BoundsEpoch, TimeoutMs: 30_000, Session: session,
		Op: &locuspb.Request_Procedure{Procedure: &locuspb.CallRequest{
			Function: d.function, Key: d.home, Argument: slot.argument, Codec: locuspb.Codec_JSON,
		}},
	}
	if d.sells {
		sums := make([]byte, 0, 32)
		for range 4 {
			sums = binary.BigEndian.AppendUint64(sums, rand.Uint64())
		}
		until := time.Now().Add(automaticKeyLife).UnixMilli()
		req.Idempotency = &locuspb.Idempotency{Id: sums[:16:16], Request: sums[16:], UntilMs: until}
	}
	return req
}
