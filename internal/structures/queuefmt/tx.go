package queuefmt

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/locuskv/locus/txn"
)

// Limits, in bytes.
const (
	MaxNameLen    = 255
	MaxPayloadLen = 256 << 10
)

// ErrNotOwner means that a delivery has ended.
var ErrNotOwner = errors.New("queue: this delivery does not own the job: it timed out, or was already acknowledged or released")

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

// EnqueueTx adds a job from NewJob if the transaction commits. It fails unless the queue has been opened, because
// otherwise a wrong name would leave the job where no worker can claim it. It writes nothing if it refuses the job.
func EnqueueTx(tx txn.Tx, keyspace, name string, job Incoming, payload []byte) error {
	if err := Check(name, payload); err != nil {
		return err
	}
	_, opened, err := tx.Get(keyspace, KeysOf(name).Opened())
	if err != nil {
		return err
	}
	if !opened {
		return InvalidError(fmt.Sprintf("the queue %q in keyspace %q has never been opened: check the names, or create it with \"locus queue create\" or queue.Open", name, keyspace))
	}
	return PutJob(tx, keyspace, name, job, payload)
}

// PutJob is EnqueueTx for a queue that is known to exist. It reads nothing.
func PutJob(tx txn.Tx, keyspace, name string, job Incoming, payload []byte) error {
	if err := Check(name, payload); err != nil {
		return err
	}
	keys := KeysOf(name)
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
	keys := KeysOf(name)
	record, _, err := tx.Get(keyspace, keys.Position(token))
	if err != nil {
		return err
	}
	d, owns := DeliveryOf(id, record)
	if !owns {
		return ErrNotOwner
	}
	for _, key := range [][]byte{keys.Position(token), keys.Timer(d.Due, id), keys.Payload(id)} {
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
	if latest.repeats++; latest.nanos != now.UnixNano() {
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
