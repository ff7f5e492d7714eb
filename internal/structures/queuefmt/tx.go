package queuefmt

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/txn"
)

// Limits, in bytes.
const (
	MaxNameLen    = 255
	MaxPayloadLen = 256 << 10
)

// ErrNotOwner means that a delivery has ended.
var ErrNotOwner = errors.New("queue: this delivery does not own the job: it timed out, or was already acknowledged or released")

// ErrNoQueue means that a queue was never created, or has been dropped.
var ErrNoQueue = errors.New("queue: the queue does not exist")

// InvalidError is the reason why an argument is invalid.
type InvalidError string

func (e InvalidError) Error() string { return string(e) }

// LimitError refuses a name or a payload that is too long.
type LimitError struct {
	What       string
	Limit, Got int64
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("the number of %s is %d, and the limit is %d", e.What, e.Got, e.Limit)
}

// Check validates the name of a queue and the payload of a job.
func Check(name string, payload []byte) error {
	switch {
	case name == "":
		return InvalidError("the name of a queue must not be empty")
	case len(name) > MaxNameLen:
		return &LimitError{"bytes in the name of a queue", MaxNameLen, int64(len(name))}
	case len(payload) > MaxPayloadLen:
		return &LimitError{"bytes in the payload of a job", MaxPayloadLen, int64(len(payload))}
	}
	return nil
}

// AppTx is the transaction of an app's function.
type AppTx interface {
	// AppQueues returns the app, the queues in its manifest, and whether the call's home is the reserved partition.
	AppQueues() (app string, queues []string, reserved bool)
}

// Layouts is a transaction that knows without a read whether a keyspace has the layout of package appfmt.
type Layouts interface {
	HasPartitions(keyspace string) (bool, error)
}

// locate returns the keys of a queue. Only in a guest or a test does it have to look for the mark.
func locate(tx txn.Tx, keyspace, name string) (_ Keys, err error) {
	_, inApp := fulltx.Find[AppTx](tx)
	switch layouts, known := fulltx.Find[Layouts](tx); {
	case inApp || keyspace == "":
		inApp = true
	case known:
		inApp, err = layouts.HasPartitions(keyspace)
	default:
		if _, found, err := tx.Get(keyspace, KeysOf(name).Opened()); found || err != nil {
			return KeysOf(name), err
		}
		_, inApp, err = tx.Get(keyspace, KeysInApp(name).Opened())
	}
	if inApp {
		return KeysInApp(name), err
	}
	return KeysOf(name), err
}

// EnqueueTx adds a job from NewJob if the transaction commits. It fails unless the queue exists, or is declared by the app
// whose function runs, because a wrong name would leave the job where no worker can claim it. It then writes nothing.
func EnqueueTx(tx txn.Tx, keyspace, name string, job Incoming, payload []byte) error {
	if err := Check(name, payload); err != nil {
		return err
	}
	keys, err := locate(tx, keyspace, name)
	if err != nil {
		return err
	}
	if bound, ok := fulltx.Find[AppTx](tx); ok {
		switch app, queues, reserved := bound.AppQueues(); {
		case !slices.Contains(queues, name):
			return InvalidError(fmt.Sprintf("the app %q declares no queue %q; its queues are %q", app, name, queues))
		case !reserved: // the queue may be in another range
			post := Request{Op: Post, ID: job.ID, Token: uint64(len(payload)), Millis: job.Delay}
			return txn.Send(tx, txn.Message{Keyspace: keyspace, Key: []byte(keys), Function: Function, Argument: Encode(post, payload), Raw: true})
		}
	} else if _, opened, err := tx.Get(keyspace, keys.Opened()); err != nil {
		return err
	} else if !opened {
		return InvalidError(fmt.Sprintf("the queue %q in keyspace %q has never been opened, or was dropped: check the names, or create it with \"locus queue create\" or queue.Create", name, keyspace))
	}
	return PutJob(tx, keyspace, keys, job, payload)
}

// PutJob is EnqueueTx for a queue that is known to exist, and a payload that has passed Check. It reads nothing.
func PutJob(tx txn.Tx, keyspace string, keys Keys, job Incoming, payload []byte) error {
	if FitsInline(payload) && InlinesPayloads(tx) {
		return tx.Put(keyspace, keys.Incoming(job.ID), Encode(job, payload))
	}
	if err := tx.Put(keyspace, keys.Payload(job.ID), payload); err != nil {
		return err
	}
	return tx.Put(keyspace, keys.Incoming(job.ID), Encode(job, nil))
}

// AckTx deletes a job if the transaction commits, which it then does only while the delivery with this token owns the
// job. It returns ErrNotOwner, and writes nothing, if the delivery has already ended.
func AckTx(tx txn.Tx, keyspace, name, jobID string, token uint64) error {
	id, err := ParseID(jobID)
	if err != nil {
		return InvalidError(err.Error())
	}
	keys, err := locate(tx, keyspace, name)
	if err != nil {
		return err
	}
	record, _, err := tx.Get(keyspace, keys.Position(token))
	if err != nil {
		return err
	}
	d, owns := DeliveryOf(id, record)
	if !owns {
		return ErrNotOwner
	}
	records := [][]byte{keys.Position(token), keys.Timer(d.Due, id)}
	if !d.Inline {
		records = append(records, keys.Payload(id))
	}
	for _, key := range records {
		if err := tx.Delete(keyspace, key); err != nil {
			return err
		}
	}
	return nil
}

// latest is the time of the latest new job, and how many jobs before it had the same time.
var latest struct {
	sync.Mutex
	nanos, repeats int64
}

// NewJob chooses the ID of a job that is hidden for delay after its commit. The ID begins with the producer's time, which
// only orders the jobs that one sweep finds. A WebAssembly guest's clock stands still during a call, so equal times are
// counted up. The rest of the ID is random. A guest's random bytes derive from the ID of its call, so only the runs of
// one call can repeat them, and at most one of those commits.
func NewJob(now time.Time, delay time.Duration) Incoming {
	latest.Lock()
	defer latest.Unlock()
	latest.repeats++
	if latest.nanos != now.UnixNano() {
		latest.nanos, latest.repeats = now.UnixNano(), 0
	}
	job := Incoming{Delay: Millis(delay)}
	binary.BigEndian.PutUint64(job.ID[:8], uint64(latest.nanos+latest.repeats))
	_, _ = rand.Read(job.ID[8:]) // it never fails
	return job
}

// Millis rounds a duration up to milliseconds. A negative one counts as 0.
func Millis(d time.Duration) int64 {
	if d <= 0 {
		return 0
	}
	return (d - 1).Milliseconds() + 1
}
