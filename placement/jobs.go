package placement

import (
	"errors"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// job is one change of the records. Jobs run one at a time, in the order in which they were added. Each is prepared
// when its turn comes, on the state that the jobs before it left.
type job struct {
	// prepare decides the mutations. An error ends only this job. Without mutations nothing is written.
	prepare func() ([]*locuspb.Mutation, error)
	// commit applies the change to the state in memory, once it is durable. May be nil.
	commit func()
	// done gives the result to the caller. It is called after commit, outside the lock. May be nil.
	done func(error)
}

// enqueue adds a job. A full queue refuses it with *api.OverloadedError.
func (d *core) enqueue(j job) {
	if len(d.jobs) >= maxJobs {
		d.finish(j, &api.OverloadedError{What: "placement driver", RetryAfter: d.o.BusyReportInterval})
		return
	}
	d.jobs = append(d.jobs, j)
	d.pump()
}

// pump starts the next write if none is under way.
func (d *core) pump() {
	for !d.writing && len(d.jobs) > 0 && d.phase == serving {
		j := d.jobs[0]
		d.jobs[0] = job{}
		d.jobs = d.jobs[1:]
		mutations, err := j.prepare()
		if err == nil && len(mutations) > 0 {
			d.writes = &j
			d.write(mutations, d.written)
			continue
		}
		if err == nil && j.commit != nil {
			j.commit()
		}
		d.finish(j, err)
	}
}

// write sends mutations on condition that this is still the newest driver term. A driver that has begun a term since
// has raised the number, so the write is refused as a whole.
func (d *core) write(mutations []*locuspb.Mutation, then func(error)) {
	d.writing = true
	w := &locuspb.WriteRequest{Mutations: mutations, Conditions: []*locuspb.Condition{d.ofThisTerm()}}
	d.effect(func() {
		d.o.Records.Write(w, func(err error) {
			d.locked(func() {
				d.writing = false
				if d.phase != lost {
					then(err)
				}
			})
		})
	})
}

// ofThisTerm is the condition that every write carries.
func (d *core) ofThisTerm() *locuspb.Condition {
	return &locuspb.Condition{Key: recordKey(keyDriverTerm), Kind: locuspb.Condition_VALUE, Value: number(d.cat.driverTerm)}
}

// written ends the job whose write was under way. If the term ended first, endTerm has answered the job's caller, and
// written is not called.
func (d *core) written(err error) {
	j := *d.writes
	d.writes = nil
	switch {
	case err == nil:
		if j.commit != nil {
			j.commit()
		}
		d.finish(j, nil)
	case nothingWritten(err):
		d.finish(j, err)
	case errors.As(err, new(*api.ConditionError)): // another driver has begun its term, and can do what was asked for
		d.finish(j, &api.NotDriverError{})
		d.lose(err)
	default:
		d.finish(j, err)
		d.lose(err)
	}
	d.pump()
}

// nothingWritten says whether an error means that the write certainly did not happen. After any other error the records
// may be ahead of the state in memory, and the cheapest way to read them again is a new driver term.
func nothingWritten(err error) bool {
	return errors.As(err, new(*api.OverloadedError)) || errors.As(err, new(*api.UnavailableError))
}

func (d *core) finish(j job, err error) {
	if j.done != nil {
		d.effect(func() { j.done(err) })
	}
}
