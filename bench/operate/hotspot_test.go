//go:build integration

package operate

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

var (
	uniformTime = flag.Duration("operate.uniform-time", time.Minute, "how long the load is uniform at first; its last third is measured")
	hotTime     = flag.Duration("operate.hot-time", 2*time.Minute, "how long the hot spot stays in each of its two places")
)

const (
	// mostLed is the largest share of a hot spot that one node may keep. A single split and transfer leave it about half.
	mostLed = 2.0 / 3
	// recovered is the part of the uniform throughput whose return is logged.
	recovered = 0.8
	// lookEvery is the length of one measurement of TestHotSpot.
	lookEvery = 2 * time.Second
)

// TestHotSpot sends requests to all of ten ranges, then to the keys of one, then to those of another. One in twenty is a
// put, the others are gets. The cluster must split the hot range, and give the leases of its parts to several nodes.
// Throughput is only logged.
//
// Nodes on one machine share its cores, so a node with all the work is hardly slower than five with a fifth each. The
// measured throughput therefore shows what splits and moves cost, and not what they gain. The gain is modelled: with a
// machine for each node, the node that leads most of the requests would limit the throughput. The model leaves out the work
// of followers, and assumes that the ranges would be split as they are at this machine's rate of requests.
func TestHotSpot(t *testing.T) {
	testflag.SoakOnly(t, "takes about six minutes")
	s := newSite(t, nodes, 10)
	s.fill(100)
	h := &hotLoad{site: s}
	h.spot.Store(&spot{0, places})
	defer h.start(128)()

	looks := h.watch(*uniformTime)
	uniform := meanOf(looks[len(looks)*2/3:])
	t.Logf("uniform: %s", uniform)
	for _, at := range []spot{{2 * places / 10, 3 * places / 10}, {7 * places / 10, 8 * places / 10}} {
		h.spot.Store(&at)
		_, ranges, _ := h.ledShares()
		began := time.Now()
		looks := h.watch(*hotTime)
		end := meanOf(looks[len(looks)*5/6:])
		h.logPlacement(began)
		t.Logf("hot spot at %d: %.0f%% of the uniform throughput %s as measured, and %s by the model; at the end: %s", at.from, 100*recovered,
			backAfter(looks, func(l look) bool { return l.rate >= recovered*uniform.rate }),
			backAfter(looks, func(l look) bool { return slices.Max(uniform.led[:]) >= recovered*slices.Max(l.led[:]) }),
			end)
		assert.Greater(t, end.ranges, ranges, "the hot spot at %d was not split", at.from)
		assert.LessOrEqual(t, slices.Max(end.led[:]), mostLed, "one node leads most of the hot spot at %d", at.from)
	}
}

// spot is the places [from, to) that get all requests, each equally many.
type spot struct{ from, to int }

type hotLoad struct {
	*site
	spot     atomic.Pointer[spot]
	answered atomic.Int64
}

func (h *hotLoad) start(workers int) (stop func()) {
	k, value := h.open().Keyspace(keyspace), make([]byte, 100)
	var stopped atomic.Bool
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for !stopped.Load() {
				at := h.spot.Load()
				key := placeKey(at.from + rand.IntN(at.to-at.from))
				var err error
				if rand.IntN(20) == 0 {
					_, err = k.Put(context.Background(), key, value)
				} else {
					_, err = k.Get(context.Background(), key)
				}
				if !assert.NoError(h.t, err) {
					return
				}
				h.answered.Add(1)
			}
		})
	}
	return func() {
		stopped.Store(true)
		wg.Wait()
	}
}

// look is one measurement. Shares are by node.
type look struct {
	at     time.Duration // of its end, since the load has changed
	rate   float64       // requests per second
	ranges int           // that get requests
	// used is the CPU time of all nodes in a second, and counted the work that the leaseholders report.
	used, counted time.Duration
	led           [nodes]float64
	cpu           [nodes]float64 // of the processes, which includes their work as followers
}

func (l look) String() string {
	percent := func(shares [nodes]float64) string {
		var out []string
		for _, s := range shares {
			out = append(out, fmt.Sprintf("%3.0f", 100*s))
		}
		return strings.Join(out, " ")
	}
	return fmt.Sprintf("%6.0f requests/s on %2d ranges; %% of requests led %s; %% of CPU time %s; %s used, %s counted",
		l.rate, l.ranges, percent(l.led), percent(l.cpu), round(l.used), round(l.counted))
}

func (h *hotLoad) watch(d time.Duration) (looks []look) {
	began := time.Now()
	last := began
	answered := h.answered.Load()
	cpu := h.cpuTimes()
	for time.Since(began) < d && check.Sleep(h.t.Context(), lookEvery) {
		now := time.Now()
		nowAnswered := h.answered.Load()
		nowCPU := h.cpuTimes()
		l := look{at: now.Sub(began), rate: float64(nowAnswered-answered) / now.Sub(last).Seconds()}
		l.led, l.ranges, l.counted = h.ledShares()
		total := 0.0
		for i := range cpu {
			total += nowCPU[i] - cpu[i]
		}
		l.used = time.Duration(total / now.Sub(last).Seconds() * float64(time.Second))
		for i := range cpu {
			l.cpu[i] = (nowCPU[i] - cpu[i]) / total
		}
		h.t.Logf("%4.0f s: %s", l.at.Seconds(), l)
		looks = append(looks, l)
		last = now
		answered = nowAnswered
		cpu = nowCPU
	}
	return looks
}

// logPlacement logs what placement has done since a time, and what it says of the ranges that have work.
func (h *hotLoad) logPlacement(since time.Time) {
	steps, _, err := h.admin.PlacementLog(h.t.Context(), client.PlacementLogOptions{})
	require.NoError(h.t, err)
	for _, s := range steps {
		if s.Time.After(since) {
			h.t.Logf("%4.0f s: range %d: %s (%s) %s", s.Time.Sub(since).Seconds(), s.Range, s.Step, s.Reason, s.Refused)
		}
	}
	ranges, err := h.admin.Keyspace(keyspace).Ranges(h.t.Context())
	require.NoError(h.t, err)
	for _, r := range ranges {
		if r.Work > time.Millisecond {
			e, err := h.admin.ExplainRange(h.t.Context(), r.ID)
			require.NoError(h.t, err)
			h.t.Logf("range %d on s%d of %v, work %s: next %q, waits %q", r.ID, r.Leaseholder, r.Replicas, round(r.Work), e.Next, e.Waits)
		}
	}
}

func (h *hotLoad) cpuTimes() (seconds [nodes]float64) {
	for i, n := range h.Nodes() {
		m, err := n.Metrics(h.t.Context())
		require.NoError(h.t, err)
		seconds[i] = m["process_cpu_seconds_total"]
	}
	return seconds
}

// ledShares returns the share of the requests that each node leads. It follows from the bounds of the ranges, and not from
// the work that the nodes report, which is what is being tested.
func (h *hotLoad) ledShares() (shares [nodes]float64, asked int, counted time.Duration) {
	ranges, err := h.admin.Keyspace(keyspace).Ranges(h.t.Context())
	require.NoError(h.t, err)
	placeOf := func(bound []byte, none int) int {
		if bound == nil {
			return none
		}
		place, err := strconv.Atoi(string(bound))
		require.NoError(h.t, err, "ranges are split at keys that were asked for")
		return place
	}
	at, led := h.spot.Load(), make(map[client.StoreID]int)
	for _, r := range ranges {
		counted += r.Work
		if n := min(placeOf(r.End, places), at.to) - max(placeOf(r.Start, 0), at.from); n > 0 {
			led[r.Leaseholder] += n
			asked++
		}
	}
	for i, n := range h.Nodes() {
		shares[i] = float64(led[storeOf(n)]) / float64(at.to-at.from)
	}
	return shares, asked, counted
}

func meanOf(looks []look) look {
	mean, n := look{ranges: looks[len(looks)-1].ranges}, float64(len(looks))
	for _, l := range looks {
		mean.rate += l.rate / n
		mean.used += l.used / time.Duration(len(looks))
		mean.counted += l.counted / time.Duration(len(looks))
		for i := range nodes {
			mean.led[i] += l.led[i] / n
			mean.cpu[i] += l.cpu[i] / n
		}
	}
	return mean
}

// backAfter says when the first three looks in a row began that are good.
func backAfter(looks []look, good func(look) bool) string {
	for i := 0; i+3 <= len(looks); i++ {
		if good(looks[i]) && good(looks[i+1]) && good(looks[i+2]) {
			return "is back after " + looks[i].at.Round(time.Second).String()
		}
	}
	return "is not back after " + looks[len(looks)-1].at.Round(time.Second).String()
}
