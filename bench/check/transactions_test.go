package check

import (
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/client"
)

// recordedTransactions returns a load in which one transaction appended 1 and 2 to two lists, the outcome of appending
// 3 is unknown, and 4 was aborted. It also returns records that agree with that.
func recordedTransactions(t *testing.T) (*Load, map[place]string) {
	l := recordedLoad(t)
	l.transactions = &transactions{load: l}
	x, y := listsOf(0)[0], listsOf(0)[listsPerKeyspace]
	for _, txn := range []history.Transaction{
		{Call: 1, Return: 2, Steps: []history.Step{{Key: x.String(), Append: 1}, {Key: y.String(), Append: 2}}},
		{Call: 3, Return: 4, Steps: []history.Step{{Key: x.String(), Append: 3}}, Outcome: history.Indeterminate},
		{Call: 5, Return: 6, Steps: []history.Step{{Key: x.String(), Append: 4}}, Outcome: history.Aborted},
	} {
		l.transactions.record(txn)
	}
	there := map[place]string{x: "1 ", y: "2 "}
	for _, p := range allAccounts() {
		there[p] = strconv.Itoa(openingBalance)
	}
	return l, there
}

func TestVerifyTransactions(t *testing.T) {
	x, y := listsOf(0)[0], listsOf(0)[listsPerKeyspace]
	from := banks[0].accounts()[0]
	to := banks[0].accounts()[accountsPerKeyspace]
	otherBank := banks[1].accounts()[0]
	for want, changes := range map[string]map[place]string{
		"":                             {from: "95", to: "105", x: "1 3 "},
		"the sum 1595 instead of 1600": {from: "95"},
		"the sum 805 instead of 800":   {otherBank: "105"},
		`holds "-5"`:                   {from: "-5", to: "205"},
		`holds ""`:                     {from: "", to: "200"},
		"read skew":                    {y: ""},
		"stale read":                   {x: "", y: ""},
		"aborted read":                 {x: "1 4 "},
		"duplicate append":             {x: "1 3 3 "},
		`holds "1 x"`:                  {x: "1 x"},
		"nobody wrote":                 {listsOf(1)[0]: "1 "},
	} {
		l, there := recordedTransactions(t)
		for p, value := range changes {
			there[p] = value
		}
		err := l.transactions.verify(there, 10, 11)
		if want == "" {
			require.NoError(t, err)
			continue
		}
		require.ErrorAs(t, err, new(*Violation), want)
		require.ErrorContains(t, err, want)
	}
}

// TestWriteTransactions: the history file of an anomaly has the other transactions on its lists too.
func TestWriteTransactions(t *testing.T) {
	l, there := recordedTransactions(t)
	delete(there, listsOf(0)[0])
	var v *Violation
	require.ErrorAs(t, l.transactions.verify(there, 10, 11), &v)
	require.NoError(t, l.Write(v))
	text, err := os.ReadFile(v.Files[0])
	require.NoError(t, err)
	require.Contains(t, string(text), `T1: [3, ?] client 0, indeterminate: append 3 to "check-txn-0:l/0/000000"`)
}

func TestCheckLeases(t *testing.T) {
	type versions = map[string]client.Timestamp
	const at = client.Timestamp(1 << 60)
	held := versions{"lease/0": at, "receipt/0": at}
	expired := versions{"receipt/0": at}
	ends := at.Add(leaseTTL)
	require.NoError(t, checkLeases(ends-1, held, "1"))
	require.NoError(t, checkLeases(ends, expired, "1"))
	require.Error(t, checkLeases(ends, held, "1"), "expires late")
	require.Error(t, checkLeases(ends-1, expired, "1"), "expires early")
	require.Error(t, checkLeases(at, versions{"lease/0": at}, "0"), "half deleted")
	require.Error(t, checkLeases(at, held, "2"), "added twice")
}

// A view that fails, for example during an outage, has read nothing. The saved history must still be readable.
func TestHistoryWithAFailedView(t *testing.T) {
	l, _ := recordedTransactions(t)
	l.transactions.recordView(history.Transaction{Call: 7, Return: 8, Outcome: history.Indeterminate})
	dir := t.TempDir()
	_, err := l.writeEvidence(dir, nil, nil)
	require.NoError(t, err)
	saved, err := Recheck(dir, "")
	require.NoError(t, err)
	require.Equal(t, 1, saved.Transactions)
}
