package raftstore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// A transaction of the largest size commits if nearly all its keys need locks. The clocks stand still here, so the second
// that it has for these (rule T1) does not depend on the speed of the machine.
func TestLargestTransactionsOverTwoRanges(t *testing.T) {
	t.Run("reads", func(t *testing.T) {
		b := newBank(t)
		var reads []*locuspb.Read
		for i := range api.MaxTransactionReads - 1 {
			reads = append(reads, &locuspb.Read{Key: key(fmt.Sprintf("n%05d", i))})
		}
		reads = append(reads, b.read("p"))
		b.must(b.at("a", b.transaction("a=5", reads...)).err())
		b.ok(participant, put("p", "11"))
		want[*api.ConflictError](t, "a transaction whose last read is stale", b.at("a", b.transaction("a=6", reads...)).err())
		b.want("a", "5")
		require.Zero(t, b.locked())
	})
	t.Run("writes", func(t *testing.T) {
		b, writes := newBank(t), []string{"a=5"}
		for i := range 28_000 - 1 {
			writes = append(writes, fmt.Sprintf("n%04x=1", i))
		}
		b.must(b.at("a", b.transaction(strings.Join(writes, " "))).err())
		b.want("a", "5")
		b.want(strings.TrimSuffix(writes[len(writes)-1], "=1"), "1")
		require.Zero(t, b.locked())
	})
}
