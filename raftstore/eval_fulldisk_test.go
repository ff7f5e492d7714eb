package raftstore

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// fullRanges implements Disks for the ranges that it contains.
type fullRanges map[ids.RangeID]bool

func (f fullRanges) Full(d *topology.Descriptor, _ []byte) *api.DiskFullError {
	if f[d.ID] {
		return &api.DiskFullError{Store: uint64(d.ID)}
	}
	return nil
}

func (fullRanges) Upkeep(*locuspb.CallRequest) bool { return false }

// A transaction is judged by its writes to the ranges with full disks, and takes effect in all its ranges or in none.
func TestA9TransactionsStayAtomic(t *testing.T) {
	const anchor = testRange
	for _, tc := range []struct {
		writes  string
		full    []ids.RangeID
		refused bool
	}{
		{"-a -p", []ids.RangeID{anchor, participant}, false},
		{"-big p=1", []ids.RangeID{anchor, participant}, false},
		{"a=1 -plenty", []ids.RangeID{anchor, participant}, false},
		{"a=1 b=1 -p", []ids.RangeID{participant}, false},
		{"-a p=1 q=1", []ids.RangeID{anchor}, false},
		{"a=1 p=1", []ids.RangeID{anchor}, true},
		{"a=1 p=1", []ids.RangeID{participant}, true},
		{"-big p=1", []ids.RangeID{participant}, true}, // the delete frees another disk
		{"a=1 -plenty", []ids.RangeID{anchor}, true},
		{"-a q=100", []ids.RangeID{anchor, participant}, true},
		{"-b q=", []ids.RangeID{anchor, participant}, true},
	} {
		full := fullRanges{}
		b := newBank(t, func(o *Options) { o.Disks = full })
		values := map[string]string{"a": "10", "p": "10", "big": strings.Repeat("x", 100), "plenty": strings.Repeat("x", 100)}
		b.ok(anchor, put("big", values["big"]))
		b.ok(participant, put("plenty", values["plenty"]))
		for _, id := range tc.full {
			full[id] = true
		}
		err := b.at("a", b.transaction(tc.writes)).err()
		if tc.refused {
			require.ErrorAs(t, err, new(*api.DiskFullError), "%v", tc)
		} else {
			require.NoError(t, err, "%v", tc)
		}
		require.Zero(t, b.locked(), "%v", tc)
		for _, m := range mutationsOf(tc.writes) {
			k := string(m.Key[len(key("")):])
			if !tc.refused {
				values[k] = string(m.Value)
			}
			b.want(k, values[k])
		}
	}
}

// The coordinator of an earlier release ignores what a participant says about its disk, so its locks are refused.
func TestA9LocksOfEarlierReleases(t *testing.T) {
	full := fullRanges{}
	b := newBank(t, func(o *Options) { o.Disks = full })
	full[participant] = true
	require.ErrorAs(t, b.at("p", b.lockOf(1, "p")).err(), new(*api.DiskFullError))
	b.lock(1, "?p")
}

// A refusal is not the result of a command, and the result of a command is not hidden by a refusal.
func TestA9Retries(t *testing.T) {
	full := fullRanges{}
	b := newBank(t, func(o *Options) { o.Disks = full })
	applied, refused := b.transaction("a=1"), b.transaction("a=2")
	b.must(b.at("a", applied).err())
	applied.Session.Retry = true
	refused.Session.Retry = true
	full[testRange] = true
	b.must(b.at("a", applied).err())
	require.ErrorAs(t, b.at("a", refused).err(), new(*api.DiskFullError))
	clear(full)
	b.must(b.at("a", refused).err())
	b.want("a", "2")
}

// Overwrites that renew an expiry pass until their allowance is used up, and deletes pass even then.
func TestA9RenewalsAreBounded(t *testing.T) {
	full := fullRanges{}
	b := newBank(t, func(o *Options) { o.Disks = full })
	renew := func() error {
		m := &locuspb.Mutation{Key: key("a"), Value: make([]byte, 100<<10), TtlMs: 1 << 30}
		return b.at("a", write(m)).err()
	}
	b.must(renew())
	full[testRange] = true
	b.must(renew())
	b.must(renew())
	require.ErrorAs(t, renew(), new(*api.DiskFullError))
	b.must(b.at("a", b.transaction("-a")).err())
	require.EqualValues(t, 1, b.node(1).Collect().DiskRefusals)
}
