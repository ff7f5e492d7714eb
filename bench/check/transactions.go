package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/bench/internal/evidence"
	"github.com/locuskv/locus/bench/internal/httpclient"
	"github.com/locuskv/locus/bench/internal/listapp"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/table"
)

// txnKeyspaces are the keyspaces of the workloads for transactions. Each has accounts (accounts.go) and lists (lists.go).
var txnKeyspaces = [...]string{"check-txn-0", "check-txn-1"}

// leastBetweenTransactions is the minimum time between a goroutine's transactions. One over several ranges causes
// about five entries, and they must not crowd out the other workloads.
const leastBetweenTransactions = 5 * time.Millisecond

// place is a key in one of txnKeyspaces, or a row if its keyspace is inApp.
type place struct {
	keyspace int
	key      string
}

func (p place) String() string {
	if p.keyspace == inApp {
		return listApp + ":" + p.key
	}
	return txnKeyspaces[p.keyspace] + ":" + p.key
}

func (p place) keyspaceIn(db conn) *client.Keyspace {
	return db.Keyspace(txnKeyspaces[p.keyspace])
}

func (p place) in(db conn) client.Key { return p.keyspaceIn(db).Key([]byte(p.key)) }

// transactions is the workloads for transactions, and a record of what they were told. The record is bounded like the
// rest of the load: the clients of long runs work more slowly.
type transactions struct {
	load   *Load
	opened client.Timestamp // of the transaction that created the accounts
	newest atomic.Uint64    // timestamp of a recent transfer
	number atomic.Uint64    // the last number that was appended to a list
	begun  atomic.Int64     // operations on lists, which determine the generation
	// procedures is set if the cluster supports procedures, and with them Tx.Add on the nodes.
	procedures bool
	native     bool       // the nodes have the procedures of package native
	atHome     bool       // the nodes have the procedures with native.AtHome
	queue      *queueLoad // nil if the nodes may lack the function of queues
	tables     []*memberTable
	rows       *table.Table[listapp.Row] // the lists of the app; nil: there is no app
	http       *httpclient.Client        // nil: no list goes through HTTP

	mu struct {
		sync.Mutex
		counts  TransactionCounts
		history []history.Transaction // of the lists
		views   []history.Transaction // see recordView
	}
}

// TransactionCounts counts what the workloads for transactions did.
type TransactionCounts struct {
	// Skipped says why there were no transactions.
	Skipped   string `json:"skipped,omitempty"`
	Transfers int64  `json:"transfers"`  // acknowledged
	Sums      int64  `json:"sums"`       // readings of all accounts of a bank
	Appends   int64  `json:"appends"`    // acknowledged transactions that appended to lists
	ListReads int64  `json:"list_reads"` // gets, snapshots and transactions that only read lists
	Reruns    int64  `json:"reruns"`     // runs of a transaction's function after the first
	Ambiguous int64  `json:"ambiguous"`  // may or may not have committed
	Refused   int64  `json:"refused"`    // had no effect, according to the cluster
	// Routes counts the operations on lists by the way in which they ran.
	Routes RouteCounts `json:"list_routes"`
	// Procedures counts acknowledged calls, and LeaseViews the checks of all leases. Both need cluster version 8.
	Procedures int64 `json:"procedures"`
	LeaseViews int64 `json:"lease_views"`
	// HomeProcedures counts those of Procedures whose keys are neighbours of their home, and mostly in its range.
	HomeProcedures int64 `json:"home_procedures"`
	// FencedWrites counts the writes of the holders of a lock, and FencedOff the rejected ones of former holders.
	FencedWrites int64 `json:"fenced_writes"`
	FencedOff    int64 `json:"fenced_off"`
	// Jobs counts the acknowledged enqueues of the queue, and JobsDone the acknowledged completions.
	Jobs     int64 `json:"jobs"`
	JobsDone int64 `json:"jobs_done"`
	// TableWrites counts the acknowledged writes to the tables. They refused Duplicates for a unique value, and OldWriters
	// gave up at an index that they lack. IndexBuilds counts the added indexes, and TableViews the checked snapshots.
	TableWrites int64 `json:"table_writes"`
	Duplicates  int64 `json:"table_duplicates"`
	OldWriters  int64 `json:"table_old_writers"`
	IndexBuilds int64 `json:"index_builds"`
	TableViews  int64 `json:"table_views"`
	// These count those of TableWrites that went to the partitioned table, were JSON operations, or were made as release
	// 4295ca58 makes them. Bypasses counts the plain puts that the partitioned table refused.
	PartitionWrites int64 `json:"table_partition_writes"`
	JSONWrites      int64 `json:"table_json_writes"`
	ReleasedWrites  int64 `json:"table_released_writes"`
	Bypasses        int64 `json:"table_bypasses"`
	// Kills is the number of kills of a single node, and Unavailable the longest time from one of them until every
	// account had been read and written again.
	Kills         int           `json:"kills"`
	Unavailable   time.Duration `json:"-"`
	UnavailableMS int64         `json:"unavailable_ms"`
}

// StartTransactions adds the workloads for transactions to a load. If the cluster has no transactions, it adds nothing,
// and Transactions says why. REQUIRES: the nodes were started with FunctionsFlag, and no fault has been injected yet.
func (l *Load) StartTransactions(ctx context.Context) error {
	s, err := l.admin.Status(ctx)
	if err != nil {
		return err
	}
	if at := max(version.First, version.Number(s.Upgrade.Version)); at < version.Transactions {
		l.noTransactions = fmt.Sprintf("the cluster is at version %d, and transactions need version %d", at, version.Transactions)
		return nil
	}
	// Neighbouring accounts and lists share a range, so that some transactions stay in one.
	splitAt := [][]byte{[]byte(banks[0].prefix + "04"), []byte(banks[1].prefix + "04"), []byte(listPrefix + "2")}
	for _, name := range txnKeyspaces {
		if err := l.admin.CreateKeyspace(ctx, name, client.KeyspaceOptions{SplitAt: splitAt}); err != nil {
			return err
		}
	}
	t := &transactions{load: l, procedures: version.Number(s.Upgrade.Version) >= version.Procedures}
	t.native = t.procedures && !l.existing()
	t.atHome = t.native && version.Number(s.Upgrade.Version) >= version.Ceilings
	if t.procedures {
		o := client.KeyspaceOptions{SplitAt: [][]byte{[]byte(leasePrefix), []byte(receiptPrefix)}}
		if err := l.admin.CreateKeyspace(ctx, leaseKeyspace, o); err != nil {
			return err
		}
	}
	if err := t.openAccounts(ctx); err != nil {
		return fmt.Errorf("creating the accounts: %w", err)
	}
	if version.Number(s.Upgrade.Version) >= version.Users {
		if t.queue, err = l.startQueue(ctx); err != nil {
			return fmt.Errorf("creating the queue: %w", err)
		}
	}
	if err := t.startRoutes(ctx, version.Number(s.Upgrade.Version)); err != nil {
		return err
	}
	if err := l.startRelay(ctx, client.Linearizable()); err != nil {
		return fmt.Errorf("creating the relay: %w", err)
	}
	l.transactions = t
	for i, w := range l.clients {
		l.run(w.useAccounts, i)
		l.run(w.useLists, i)
	}
	if version.Number(s.Upgrade.Version) >= version.Users { // every node has the built-in function
		if err := t.startLocks(ctx); err != nil {
			return err
		}
		return t.startTables(ctx, version.Number(s.Upgrade.Version))
	}
	return nil
}

// Transactions returns the counts so far.
func (l *Load) Transactions() TransactionCounts {
	t := l.transactions
	if t == nil {
		return TransactionCounts{Skipped: cmp.Or(l.noTransactions, "they were not asked for")}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.mu.counts
	c.UnavailableMS = c.Unavailable.Milliseconds()
	if t.http != nil {
		c.Routes.SocketAnswers, c.Routes.SocketCuts = t.http.SocketCounts()
	}
	if t.queue != nil {
		c.Jobs, c.JobsDone = t.queue.acknowledged.Load(), t.queue.completed.Load()
	}
	return c
}

func (t *transactions) count(change func(*TransactionCounts)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(&t.mu.counts)
}

// errGiveUp is what a transaction's function returns to abort on purpose.
var errGiveUp = errors.New("the function gives up")

// transact is DB.Transact. It counts the runs and the failures, and returns the outcome too.
func (w *worker) transact(ctx context.Context, what string, f func(*client.Tx) error) (client.Timestamp, outcome, error) {
	var runs int64
	at, err := w.db.Transact(ctx, func(tx *client.Tx) error {
		runs++
		return f(tx)
	})
	return at, w.load.transactions.ended(what, runs, err), err
}

// ended counts a transaction whose function has run a number of times, and returns its outcome.
func (t *transactions) ended(what string, runs int64, err error) outcome {
	o, failed := refused, !errors.Is(err, errGiveUp)
	if failed {
		o = t.load.outcomeOf(what, err)
	}
	t.count(func(c *TransactionCounts) {
		c.Reruns += max(0, runs-1)
		if o == ambiguous {
			c.Ambiguous++
		} else if o == refused && failed {
			c.Refused++
		}
	})
	t.load.failOnViolation(err)
	return o
}

// failOnViolation ends the load if err is a violation.
func (l *Load) failOnViolation(err error) {
	if errors.As(err, new(*Violation)) {
		l.fail(err)
	}
}

// split splits the range of an account or of a list, and one of a table. That fails while nodes are down.
func (t *transactions) split(ctx context.Context, rng *rand.Rand) {
	places := append(allAccounts(), listsOf(t.generation())...)
	p := places[rng.IntN(len(places))]
	_, err := p.keyspaceIn(t.load.admin).Split(ctx, []byte(p.key))
	if err == nil && len(t.tables) > 0 {
		err = t.tables[rng.IntN(len(t.tables))].split(ctx, rng)
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		t.load.errors.add("split for transactions", err)
	}
}

// timeRecovery begins to measure for how long the accounts are unavailable after the kill of one node. The returned
// function waits for the result, so that the next fault does not count towards it. It is nil without transactions.
func (l *Load) timeRecovery(ctx context.Context, killed time.Time, within time.Duration) func() (time.Duration, error) {
	t := l.transactions
	if t == nil {
		return nil
	}
	var took time.Duration
	done := make(chan error, 1)
	l.wg.Go(func() {
		err := t.awaitAccounts(ctx, within)
		took = time.Since(killed)
		if err == nil {
			t.count(func(c *TransactionCounts) { c.Kills, c.Unavailable = c.Kills+1, max(c.Unavailable, took) })
		}
		done <- err
	})
	return func() (time.Duration, error) {
		err := <-done
		return took, err
	}
}

// judgeTransactions checks that no account is left locked, that all replicas are equal, and their accounts and lists.
func (l *Load) judgeTransactions(ctx context.Context) error {
	t := l.transactions
	if t == nil {
		return nil
	}
	if err := t.awaitAccounts(ctx, opTimeout); err != nil {
		return err
	}
	if t.procedures {
		if err := t.viewLeases(ctx, l.admin); err != nil {
			return err
		}
	}
	if err := t.queue.judge(ctx); err != nil {
		return err
	}
	for _, members := range t.tables {
		if err := members.judge(ctx); err != nil {
			return err
		}
	}
	call := l.clock.Now()
	there := make(map[place]string)
	for i, name := range txnKeyspaces {
		records, err := l.scanEqualReplicas(ctx, name)
		if err != nil {
			return err
		}
		for _, r := range records {
			there[place{i, r.key}] = r.value
		}
	}
	if err := t.scanRows(ctx, there); err != nil {
		return err
	}
	return t.verify(there, call, l.clock.Now())
}

// verify checks the records that were read at the end, between call and answer, and the history of the lists. It
// empties there.
func (t *transactions) verify(there map[place]string, call, answer history.Instant) error {
	for _, b := range banks {
		if err := b.check(there, "the scan at the end"); err != nil {
			return err
		}
	}
	for _, p := range allAccounts() {
		delete(there, p)
	}
	for g := range t.generation() + 1 {
		last := history.Transaction{Call: call, Return: answer, Via: viaFinalScan}
		lists := listsOf(g)
		if t.rows != nil {
			lists = append(lists, rowsOf(g)...)
		}
		for _, p := range lists {
			step, err := readStep(p, there[p])
			if err != nil {
				return err
			}
			last.Steps = append(last.Steps, step)
			delete(there, p)
		}
		t.record(last)
	}
	for p := range there {
		return violates(p.String(), "nobody wrote %s", p)
	}
	err := history.CheckAppends(t.recorded())
	if anomaly := new(history.AppendError); errors.As(err, &anomaly) {
		return &Violation{Key: anomaly.Key, Reason: err}
	} else if err != nil {
		return err
	}
	err = evidence.CheckViews(t.views())
	if anomaly, ok := errors.AsType[*history.AppendError](err); ok { // not wrapped, since its indexes are not the history's
		return violates(anomaly.Key, "the views are not serializable, even without real time: %v", err)
	}
	return err
}

// about returns the transactions on the lists of a key's generation. No transaction spans two generations.
func (t *transactions) about(key string) []line {
	if !strings.Contains(key, ":"+listPrefix) {
		return nil
	}
	var out []line
	generation := key[strings.LastIndexByte(key, '/'):]
	for i, x := range t.recorded() {
		if strings.HasSuffix(x.Steps[0].Key, generation) {
			out = append(out, line{x.Call, fmt.Sprintf("T%d: %s", i, x)})
		}
	}
	return out
}
