// Command worker sends the mails of one tenant of the ticketing service, until it is interrupted.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/queue"
)

func main() {
	addr := flag.String("addr", "127.0.0.1:7400", "the address of a node")
	tenant := flag.String("tenant", "", "the tenant whose mails to send")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := work(ctx, *addr, *tenant); ctx.Err() == nil {
		log.Fatal(err)
	}
}

func work(ctx context.Context, addr, tenant string) error {
	db, err := client.Open(ctx, client.Options{
		Addrs:    []string{addr},
		TLSFiles: client.TLSFiles{CA: os.Getenv("LOCUS_TLS_CA")},
		Token:    client.StaticToken(os.Getenv("LOCUS_TOKEN")),
	})
	if err != nil {
		return err
	}
	defer db.Close()
	mails, err := queue.Open(ctx, db, "mail", tenant, queue.Options{})
	if err != nil {
		return err
	}
	defer mails.Close()
	return mails.Work(ctx, send)
}

// send prints a mail in place of sending it. If it fails or the worker dies, the job is delivered again, so a real worker
// would give job.ID to its mail service as an idempotency key.
func send(_ context.Context, job *queue.Job) error {
	_, err := fmt.Printf("%s\n", job.Payload)
	return err
}
