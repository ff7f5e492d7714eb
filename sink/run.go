package sink

import (
	"context"
	"errors"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
)

// Receiver is the system that a sink sends changes to.
type Receiver interface {
	// Target returns the receiver's display name. It is stored in the job and must not contain secrets.
	Target() string
	// Send makes one attempt, of bounded duration, and returns nil once the receiver has stored all changes durably. It
	// must not keep the slice. After any error it is called again: see RefusedError. The error's text is stored in the
	// job, and must not contain secrets.
	Send(ctx context.Context, changes []client.Change) error
}

// Run sends the changes of a span to a receiver. It creates the sink's job, or resumes the existing one. While another
// process runs the sink, it stands by. It waits for the receiver and, once the job exists, for the cluster as long as
// it takes.
//
// Run returns nil when ctx ends or its own user cancels the job. Before that it saves its position and releases the sink, so that
// another process takes over at once. The error is a *client.JobExistsError if a job with the name has another definition. It
// is or wraps a *client.KeyspaceNotFoundError if the keyspace is dropped or replaced, and a *client.ClusterReplacedError
// if the cluster is rebuilt. With permissions, it is a *client.JobError that names the user if another one cancels the job.
func Run(ctx context.Context, ks *client.Keyspace, span client.Span, to Receiver, o Options) error {
	if err := o.Validate(); err != nil {
		return err
	}
	o = o.withDefaults()
	job, err := ks.OpenSink(ctx, o.Name, span, client.SinkOptions{Target: to.Target(), Where: o.Where, Lease: o.Takeover})
	if err != nil {
		return err
	}
	p := &process{o: o, ks: ks, span: span, to: to, job: job, notes: notes{note: o.Note}}
	p.cluster = trouble{notes: &p.notes, party: "the cluster"}
	p.receiver = trouble{notes: &p.notes, party: to.Target()}
	err = p.run(ctx)
	ended, _ := errors.AsType[*client.JobError](err)
	switch {
	case ctx.Err() != nil:
		return nil
	case ended != nil && ended.State == client.JobCanceled, errors.As(err, new(*client.JobNotFoundError)): // or has a successor already
		p.notes.say("has been canceled")
		return nil
	}
	return err
}

// process is the state of a call of Run.
type process struct {
	o    Options
	ks   *client.Keyspace
	span client.Span
	to   Receiver
	job  *client.Sink

	notes             notes
	cluster, receiver trouble
	followed          bool // it has begun a watch
}

// run stands by and owns the sink in turn, until there is an error.
func (p *process) run(ctx context.Context) error {
	for {
		o, err := p.claim(ctx)
		if err == nil {
			err = o.run(ctx)
		}
		if !errors.Is(err, errReplaced) {
			return err
		}
		p.notes.say("was taken over by another process")
	}
}

// claim returns when the process owns the sink.
func (p *process) claim(ctx context.Context) (*owner, error) {
	for told := false; ; {
		position, status, err := p.job.Claim(ctx)
		if err := p.answered(ctx, err); err != nil {
			return nil, err
		}
		if err == nil {
			if status.Owner {
				return newOwner(p, position, status), nil
			}
			if !told {
				told = true
				p.notes.say("is on standby: another process runs it")
			}
		}
		if err := retry.Sleep(ctx, p.o.reportEvery()); err != nil {
			return nil, err
		}
	}
}

// answered notes the result of a request to the cluster. It returns the error if repeating the request is of no use.
func (p *process) answered(ctx context.Context, err error) error {
	switch {
	case err == nil:
		p.cluster.succeeded()
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case final(err):
		return err
	default:
		p.cluster.failed(err)
	}
	return nil
}

// final reports whether an error of the cluster stays, however often the request is repeated.
func final(err error) bool {
	return errors.Is(err, client.ErrClosed) || errors.Is(err, client.ErrPermission) ||
		errors.As(err, new(*client.JobError)) || errors.As(err, new(*client.JobNotFoundError)) ||
		errors.As(err, new(*client.KeyspaceNotFoundError)) || errors.As(err, new(*client.InvalidArgumentError)) ||
		errors.As(err, new(*client.ClusterReplacedError)) || errors.As(err, new(*client.EndedError))
}
