package check

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/queue"
)

// The queue workload passes numbered jobs through a work queue. The effect of a job is to add 1 to the record with its
// number, in the transaction that acknowledges it. The effects are in another keyspace, and so in another range.
const (
	queueKeyspace  = "check-queue"
	effectKeyspace = "check-queue-effects"
	jobTimeout     = 200 * time.Millisecond
	// leastBetweenJobs keeps this workload from crowding out the others.
	leastBetweenJobs = 20 * time.Millisecond
	// Producers slow down when they are usualBacklog jobs ahead of the workers, because the judge has to drain the queue.
	usualBacklog = 100
)

// queueLoad is the queue workload, and the outcome of each enqueue by the job's number.
type queueLoad struct {
	load   *Load
	queues []*queue.Queue // one for each client
	// acknowledged and completed count the enqueues and the completions that are known to have committed.
	acknowledged, completed atomic.Int64

	mu       sync.Mutex
	enqueued []outcome
	claimed  int // the highest number that a worker has seen
}

// startQueue adds the queue workload to a load.
func (l *Load) startQueue(ctx context.Context) (*queueLoad, error) {
	if err := queue.CreateKeyspace(ctx, l.admin.DB, l.admin.name(queueKeyspace)); err != nil {
		return nil, err
	}
	if err := l.admin.CreateKeyspace(ctx, effectKeyspace, client.KeyspaceOptions{}); err != nil {
		return nil, err
	}
	ql := &queueLoad{load: l}
	for _, w := range l.clients {
		q, err := openQueue(ctx, w.db)
		if err != nil {
			return nil, err
		}
		ql.queues = append(ql.queues, q)
	}
	for i, q := range ql.queues {
		l.wg.Go(func() {
			defer q.Close()
			select {
			case <-l.quit:
			case <-l.ctx.Done():
			}
		})
		l.run(ql.produce, i)
		l.run(ql.consume, i)
	}
	return ql, nil
}

func openQueue(ctx context.Context, db conn) (*queue.Queue, error) {
	return queue.Open(ctx, db.DB, db.name(queueKeyspace), "jobs", queue.Options{VisibilityTimeout: jobTimeout, MaxDeliveries: 3})
}

func (ql *queueLoad) produce(ctx context.Context, id, _ int, rng *rand.Rand) {
	defer ql.load.sleep(4 * leastBetweenJobs)
	ql.mu.Lock()
	number := len(ql.enqueued)
	ql.enqueued = append(ql.enqueued, ambiguous)
	if number > ql.claimed+usualBacklog {
		defer ql.load.sleep(time.Second)
	}
	ql.mu.Unlock()

	q, payload := ql.queues[id], []byte(strconv.Itoa(number))
	delay := queue.Delay(time.Duration(rng.IntN(2)) * jobTimeout)
	var err error
	if rng.IntN(2) == 0 {
		_, err = q.Enqueue(ctx, payload, delay)
	} else {
		_, err = ql.load.clients[id].db.Transact(ctx, func(tx *client.Tx) error {
			_, err := q.EnqueueTx(tx.Portable(), payload, delay)
			return err
		})
	}
	o := ql.load.outcomeOf("enqueuing a job", err)
	if o == acknowledged {
		ql.acknowledged.Add(1)
	}
	ql.mu.Lock()
	defer ql.mu.Unlock()
	ql.enqueued[number] = o
}

// consume claims a job, and then abandons it, releases it, or completes it in time or too late.
func (ql *queueLoad) consume(ctx context.Context, id, _ int, rng *rand.Rand) {
	defer ql.load.sleep(leastBetweenJobs)
	job, err := ql.queues[id].Claim(ctx)
	if err == nil {
		number, _ := strconv.Atoi(string(job.Payload)) // the judge reports other payloads
		ql.mu.Lock()
		ql.claimed = max(ql.claimed, number)
		ql.mu.Unlock()
		switch rng.IntN(12) {
		case 0:
			return
		case 1:
			err = job.Release(ctx, jobTimeout/4, "released on purpose")
		case 2:
			ql.load.sleep(jobTimeout + time.Duration(rng.Int64N(int64(jobTimeout))))
			fallthrough
		default:
			err = ql.complete(ctx, ql.load.clients[id].db, job)
		}
	}
	if err != nil && !errors.Is(err, queue.ErrNotOwner) && !errors.Is(err, queue.ErrClosed) {
		ql.load.errors.add("working on a job", err)
	}
}

func (ql *queueLoad) complete(ctx context.Context, db conn, job *queue.Job) error {
	_, err := db.Transact(ctx, func(tx *client.Tx) error {
		tx.Add(db.Keyspace(effectKeyspace).Key(job.Payload), 1)
		return job.AckTx(tx.Portable())
	})
	if err == nil {
		ql.completed.Add(1)
	}
	return err
}

// judge completes the jobs that are left, and checks the effects. A nil workload passes.
func (ql *queueLoad) judge(ctx context.Context) error {
	if ql == nil {
		return nil
	}
	q, err := openQueue(ctx, ql.load.admin)
	if err != nil {
		return err
	}
	defer q.Close()
	if err := Poll(ctx, 2*time.Minute, func() (bool, error) { return ql.drain(ctx, q) }); err != nil {
		return fmt.Errorf("draining the queue: %w", err)
	}
	records, err := ql.load.scanEqualReplicas(ctx, effectKeyspace)
	if err != nil {
		return err
	}
	effects := make(map[string]string)
	for _, r := range records {
		effects[r.key] = r.value
	}
	ql.mu.Lock()
	defer ql.mu.Unlock()
	return checkJobEffects(ql.enqueued, effects)
}

// drain retries the dead letters, completes the jobs that are ready, and reports whether the queue is empty.
func (ql *queueLoad) drain(ctx context.Context, q *queue.Queue) (bool, error) {
	for letter, err := range q.DeadLetters(ctx) {
		if err == nil {
			err = q.Retry(ctx, letter.ID)
		}
		if err != nil {
			return false, err
		}
	}
	for {
		job, err := q.TryClaim(ctx)
		if errors.Is(err, queue.ErrNoJob) {
			counts, err := q.Counts(ctx)
			return err == nil && counts == queue.Counts{}, err
		}
		if err == nil {
			err = ql.complete(ctx, ql.load.admin, job)
		}
		if err != nil {
			return false, err
		}
	}
}

// checkJobEffects compares the outcomes of the enqueues with the effects of a drained queue. It empties effects.
func checkJobEffects(enqueued []outcome, effects map[string]string) error {
	for number, o := range enqueued {
		key := strconv.Itoa(number)
		switch times, found := effects[key]; {
		case !found && o == acknowledged:
			return violates("", "job %d was enqueued, but is lost", number)
		case found && o == refused:
			return violates("", "job %d took effect, although its enqueue was refused", number)
		case found && times != "1":
			return violates("", "job %d took effect %s times", number, times)
		}
		delete(effects, key)
	}
	for key := range effects {
		return violates("", "job %q took effect, but nobody enqueued it", key)
	}
	return nil
}
