package queuecmd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/queue"
)

func enqueueCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "enqueue QUEUE PAYLOAD", Short: "Add jobs, and print their IDs", Args: cli.ExactArgs(2),
		Long:    "Add a job, and print its ID. If PAYLOAD is -, add a job for each line of standard input that is not empty.",
		Example: "  locus queue enqueue mail ann@example.com --delay 1h\n  locus queue enqueue mail - < addresses.txt",
	}
	delay := c.Flags().Duration("delay", 0, "time until the job can be claimed")
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		return onQueue(env, args[0], queue.Options{}, func(ctx context.Context, db *client.DB, q *queue.Queue) error {
			if args[1] == cli.FromInput {
				return enqueueLines(ctx, env, db, q, queue.Delay(*delay))
			}
			id, err := q.Enqueue(ctx, []byte(args[1]), queue.Delay(*delay))
			if err != nil {
				return err
			}
			return printID(env, id)
		})
	})
	return c
}

func printID(env *cli.Env, id string) error { return printLine(env, map[string]string{"id": id}, id) }

// enqueueLines commits the lines in batches, and prints the IDs of each batch after its commit.
func enqueueLines(ctx context.Context, env *cli.Env, db *client.DB, q *queue.Queue, delay queue.EnqueueOption) error {
	in := bufio.NewReaderSize(env.Input(ctx), queue.MaxPayloadLen+len("\r\n"))
	for done := 0; ; {
		batch, end := readBatch(in)
		var ids []string
		_, err := db.Transact(ctx, func(tx *client.Tx) (err error) {
			ids = make([]string, len(batch))
			for i := 0; i < len(batch) && err == nil; i++ {
				ids[i], err = q.EnqueueTx(tx.Portable(), batch[i], delay)
			}
			return err
		})
		for i := 0; i < len(ids) && err == nil; i++ {
			done, err = done+1, printID(env, ids[i])
		}
		if err == nil && end == io.EOF {
			return nil
		} else if err = cmp.Or(err, end); err != nil {
			return fmt.Errorf("after %s: %w", output.Quantity(done, "job"), err)
		}
	}
}

// readBatch returns the next lines that are not empty, as far as they have arrived, and the error that follows them.
func readBatch(in *bufio.Reader) (batch [][]byte, _ error) {
	const batchJobs, batchBytes = 256, 512 << 10
	for size := 0; len(batch) < batchJobs && size < batchBytes; {
		if ahead, _ := in.Peek(in.Buffered()); len(batch) > 0 && bytes.IndexByte(ahead, '\n') < 0 {
			break
		}
		line, err := in.ReadSlice('\n')
		if line = bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r")); len(line) > queue.MaxPayloadLen {
			return batch, cli.BadInput(fmt.Errorf("the next line is longer than the limit of %d bytes", queue.MaxPayloadLen))
		}
		if len(line) > 0 && (err == nil || err == io.EOF) {
			batch, size = append(batch, bytes.Clone(line)), size+len(line)
		}
		if err != nil {
			return batch, err
		}
	}
	return batch, nil
}

func timeoutFlag(c *cobra.Command, d *time.Duration) {
	c.Flags().DurationVar(d, "visibility-timeout", 30*time.Second, "how long the job stays hidden from other workers")
}

func claimFlags(c *cobra.Command) *queue.Options {
	var o queue.Options
	timeoutFlag(c, &o.VisibilityTimeout)
	c.Flags().IntVar(&o.MaxDeliveries, "max-deliveries", 10, "deliveries after which a job becomes a dead letter")
	return &o
}

func claimCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "claim QUEUE", Short: "Claim a job, and print its receipt and payload", Args: cli.ExactArgs(1),
		Long:    "Claim a job, and print its receipt, a tab and its payload. If no job is ready within --wait, the exit status is 3.",
		Example: "  locus queue claim mail --wait 1m -o json",
	}
	o, wait := claimFlags(c), c.Flags().Duration("wait", 0, "how long to wait for a job")
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		return onQueue(env, args[0], *o, func(ctx context.Context, _ *client.DB, q *queue.Queue) error {
			job, err := q.Poll(ctx, *wait)
			if err != nil {
				return err
			}
			delivery := inventory.Job{ID: job.ID, Receipt: job.Text(), Deliveries: job.Deliveries}
			return printLine(env, delivery.With(job.Payload), delivery.Receipt, output.Printable(job.Payload))
		})
	})
	return c
}

// deliveryCommand returns a command that acts on the delivery with a receipt.
func deliveryCommand(env *cli.Env, verb, short string, act func(*queue.Job, context.Context) error) *cobra.Command {
	return &cobra.Command{
		Use: verb + " QUEUE RECEIPT", Short: short, Args: cli.ExactArgs(2),
		Long:    short + ". If the delivery has already ended, the exit status is 4.",
		Example: fmt.Sprintf(`  locus queue %s mail "$receipt"`, verb),
		RunE: env.WithDeadline(func(args []string) (cli.Action, error) {
			return onQueue(env, args[0], queue.Options{}, func(ctx context.Context, _ *client.DB, q *queue.Queue) error {
				job, err := q.Delivery(args[1])
				if err != nil {
					return err
				}
				return act(job, ctx)
			})
		}),
	}
}

func ackCommand(env *cli.Env) *cobra.Command {
	return deliveryCommand(env, "ack", "Delete a job that is done", (*queue.Job).Ack)
}

func extendCommand(env *cli.Env) *cobra.Command {
	var timeout time.Duration
	c := deliveryCommand(env, "extend", "Restart the visibility timeout of a job", func(job *queue.Job, ctx context.Context) error {
		return job.Extend(ctx, timeout)
	})
	timeoutFlag(c, &timeout)
	return c
}

func releaseCommand(env *cli.Env) *cobra.Command {
	var delay time.Duration
	var reason string
	c := deliveryCommand(env, "release", "Give a job back, to be delivered again", func(job *queue.Job, ctx context.Context) error {
		return job.Release(ctx, delay, reason)
	})
	c.Flags().DurationVar(&delay, "delay", 0, "time until the job can be claimed again")
	c.Flags().StringVar(&reason, "reason", "", "why the job has failed, for its dead letter")
	return c
}

func workCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "work QUEUE -- COMMAND [ARGUMENT...]", Short: "Run a command for each job",
		Long: `Run the command for one job after another, until interrupted. It gets the payload on standard input, and the variables
LOCUS_JOB_ID, LOCUS_JOB_RECEIPT and LOCUS_JOB_DELIVERIES. The exit status 0 acknowledges the job, and any other releases it
with a growing delay. If the delivery is lost or locus is interrupted, the command gets SIGTERM, and SIGKILL after 500 ms.`,
		Example: "  locus queue work mail -- ./send.sh",
	}
	o := claimFlags(c)
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		if len(args) < 2 || c.ArgsLenAtDash() != 1 {
			return nil, fmt.Errorf("locus queue work takes a queue, then --, then a command: locus %s", cli.UseLine(c))
		}
		if _, err := exec.LookPath(args[1]); err != nil {
			return nil, err
		}
		return onQueue(env, args[0], *o, func(ctx context.Context, _ *client.DB, q *queue.Queue) error {
			return q.Work(ctx, func(ctx context.Context, job *queue.Job) error { return runCommand(ctx, env, job, args[1:]) })
		})
	})
	return c
}

func runCommand(ctx context.Context, env *cli.Env, job *queue.Job, args []string) error {
	c := exec.CommandContext(ctx, args[0], args[1:]...)
	c.Stdin = bytes.NewReader(job.Payload)
	c.Stdout = env.Out
	c.Stderr = env.Err
	c.Env = append(os.Environ(), "LOCUS_JOB_ID="+job.ID, "LOCUS_JOB_RECEIPT="+job.Text(), "LOCUS_JOB_DELIVERIES="+strconv.Itoa(job.Deliveries))
	c.Cancel, c.WaitDelay = func() error { return c.Process.Signal(syscall.SIGTERM) }, 500*time.Millisecond
	err := c.Run()
	if errors.Is(err, exec.ErrWaitDelay) { // the command has succeeded, and left a process with its streams
		return nil
	}
	if err != nil && ctx.Err() == nil {
		fmt.Fprintf(env.Err, "job %s has failed in delivery %d: %v\n", job.ID, job.Deliveries, err)
	}
	return err
}
