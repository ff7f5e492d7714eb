package check

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/bench/history"
)

func init() {
	mutations = append(mutations, []mutant{
		{"HTTP ignores idempotency keys", "server/doors/http/idempotency.go", []clustertest.Break{
			{Right: "if values == nil || onlyReads(r) {", Wrong: "if true {"},
		}, "transfer", briefly},
		{"a socket drops idempotency keys", "server/doors/internal/socket/exchange.go", []clustertest.Break{
			{Right: "r.Header.Add(name, strings.TrimSpace(value))", Wrong: `if name != "Idempotency-Key" { r.Header.Add(name, strings.TrimSpace(value)) }`},
		}, "transfer", briefly},
		{"HTTP does not check expect", "server/doors/http/transaction_digests.go", []clustertest.Break{
			{Right: `case s.expect != "" && s.expect != digestOf(s, *r):`, Wrong: "case false:"},
		}, "transfer", briefly},
		{"a view function reads the newest data instead of its snapshot", "server/internal/compute/view/view.go", []clustertest.Break{
			{Right: "Reader:    tx.Portable(),", Wrong: "Reader: tableclient.Reader(ctx, db),"},
			{Right: "import (", Wrong: `import ("github.com/locuskv/locus/internal/admin/tableclient"`},
		}, "transfer", briefly},
	}...)
}

// A view must be fresh and have all or nothing of a transaction, but it need not order concurrent writes by real time.
func TestGuaranteeOfViews(t *testing.T) {
	x, y := listsOf(0)[0], listsOf(0)[listsPerKeyspace]
	for _, c := range []struct {
		call     history.Instant
		x, y     []uint64
		violated string
	}{
		{0, nil, nil, ""},
		{0, []uint64{1}, []uint64{2, 6}, ""}, // it has the later one of the writes of 5 and 6
		{0, []uint64{1}, nil, "read skew"},
		{9, []uint64{1}, []uint64{2, 6}, "stale read"},
	} {
		l, there := recordedTransactions(t)
		l.transactions.record(history.Transaction{Call: 5, Return: 6, Steps: []history.Step{{Key: x.String(), Append: 5}}})
		l.transactions.record(history.Transaction{Call: 7, Return: 8, Steps: []history.Step{{Key: y.String(), Append: 6}}})
		there[x], there[y] = "1 5 ", "2 6 "
		l.transactions.recordView(history.Transaction{Call: c.call, Return: 10, Steps: []history.Step{{Key: x.String(), List: c.x}, {Key: y.String(), List: c.y}}})
		err := l.transactions.verify(there, 11, 12)
		if c.violated == "" {
			require.NoError(t, err)
		} else {
			require.ErrorAs(t, err, new(*Violation))
			require.ErrorContains(t, err, c.violated)
		}
	}
}
