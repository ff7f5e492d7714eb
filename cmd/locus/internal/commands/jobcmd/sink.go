package jobcmd

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/sink"
)

// SinkCommand returns "locus sink".
func SinkCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("sink", "Send changes to another system",
		"  locus sink webhook crm -k users --url https://example.org/hook", webhookCommand(env))
}

// webhookFlags say where and how a webhook posts.
type webhookFlags struct {
	url, headerFile, secretFile, ca string
	headers                         []string
	timeout                         time.Duration
}

func webhookCommand(env *cli.Env) *cobra.Command {
	var (
		feed feedFlags
		hook webhookFlags
		o    sink.Options
	)
	c := &cobra.Command{
		Use: "webhook NAME", Short: "Post changes to a URL",
		Long: "Post the lines that \"locus watch\" prints to a URL, in batches (application/x-ndjson). A batch is retried until the\n" +
			"response has a 2xx status; redirects are not followed. Each change arrives at least once. A receiver that ignores what\n" +
			"is not newer than the last timestamp of the key gets each exactly once.\n\n" +
			"The sink is the job NAME: \"locus job\" shows, pauses and cancels it. The cluster keeps its position, so the same command\n" +
			"resumes from it, on any machine. A second process stands by, and takes over if the first is unresponsive.\n" +
			"Only the scheme and the host of the URL are stored or printed. Other users of a machine can read command lines: pass\n" +
			"secrets with LOCUS_WEBHOOK_URL and --header-file.\n\n" +
			"With --secret-file or LOCUS_WEBHOOK_SECRET, requests are signed as Standard Webhooks describes. Status 410 pauses the job.\n" +
			"Create a secret with: echo \"whsec_$(openssl rand -base64 32)\". The file is read for every request, and can hold a second secret\n" +
			"during a rotation. Use --batch 1 if the receiver expects a single JSON document or deduplicates by webhook-id: the ID is a hash\n" +
			"of the sink's name and the body, so it changes if a restarted sink forms different batches.\n\n" +
			"A batch ends at --batch changes or 512 KiB, and is split in half after status 400, 413 or 422. Retries back off from\n" +
			"0.2 s to 30 s, or follow Retry-After for up to 10 minutes. HTTPS_PROXY and HTTP_PROXY apply, and a user name and\n" +
			"password in the URL are sent with basic authentication.\n\n" +
			"The keyspace, span, --where, scheme and host define the job; other flags can change between restarts. Until the job is\n" +
			"canceled, the nodes retain the versions that were overwritten after its position, in all keyspaces.",
		Example: "  locus sink webhook crm -k users --url https://example.org/hook --header-file token.txt\n" +
			"  locus sink webhook search -k products --prefix eu/ --existing --url http://127.0.0.1:8080/changes",
		Args: cli.ExactArgs(1),
	}
	feed.register(c)
	c.Flags().StringVar(&hook.url, "url", "", "URL to post to (LOCUS_WEBHOOK_URL)")
	c.Flags().StringArrayVar(&hook.headers, "header", nil, "HTTP header for each request, 'Name: value'; may be repeated")
	c.Flags().StringVar(&hook.headerFile, "header-file", "", "file with HTTP headers, one per line")
	c.Flags().StringVar(&hook.secretFile, "secret-file", "", "file with signing secrets (whsec_...), one per line; or set LOCUS_WEBHOOK_SECRET to the secrets")
	c.Flags().StringArrayVar(&o.Skip, "skip", nil, "leave out the change with this id, which \"locus job show\" prints for a refused change; may be repeated")
	c.Flags().StringVar(&hook.ca, "receiver-ca", "", "PEM file of the CA that signed the receiver's certificate, instead of the system CAs")
	c.Flags().DurationVar(&hook.timeout, "request-timeout", sink.DefaultRequestTimeout, "timeout after which a request is retried")
	c.Flags().IntVar(&o.Batch, "batch", sink.DefaultBatch, "at most this many changes in a request")
	c.Flags().DurationVar(&o.Takeover, "takeover", sink.DefaultTakeover, "another process takes over if this one is unresponsive for this long")
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		o.Name = args[0]
		o.Where = feed.where.expression
		o.Existing = feed.existing
		o.Previous = feed.previous
		o.Resolved = feed.resolved
		o.Expiries, o.NoExpiries = feed.expiries.given()
		o.Note = func(text string) {
			fmt.Fprintf(env.Err, "%s sink %s %s\n", time.Now().Format(time.RFC3339), o.Name, text)
		}
		if c.Flag("secret-file").Changed && hook.secretFile == "" { // as from a variable that is not set
			return nil, errors.New("--secret-file is empty")
		}
		span, err1 := feed.part.Span(env)
		o.Where = feed.part.Where(o.Where)
		to, err2 := hook.webhook(env, o.Name)
		return func(ctx context.Context, db *client.DB) error {
			defer to.Close()
			ks := db.Keyspace(env.Keyspace)
			err := sink.Run(ctx, ks, span(ks), to, o)
			if errors.As(err, new(*client.JobExistsError)) {
				return cli.WithAdvice(err, "a sink's keyspace, keys, --where and host cannot be changed (see \"locus job show "+o.Name+"\"): cancel that job, or choose another name")
			}
			return explainReplaced(ctx, db, err, "restart this process, clear the receiver's copy, and run \"locus job resume "+o.Name+" --existing\"")
		}, cmp.Or(err1, err2, feed.validate(), o.Validate())
	})
	return c
}

func (f *webhookFlags) webhook(env *cli.Env, name string) (*sink.Webhook, error) {
	o := sink.WebhookOptions{
		URL: cmp.Or(f.url, env.Getenv("LOCUS_WEBHOOK_URL")), Header: http.Header{}, Timeout: f.timeout, Format: sink.Format{HexKeys: env.Hex, TupleKeys: env.Tuple},
		Source: name,
	}
	if o.URL == "" {
		return nil, errors.New("locus sink webhook needs --url, or LOCUS_WEBHOOK_URL")
	}
	if err := f.addHeaders(o.Header); err != nil {
		return nil, err
	}
	var err error
	if o.Secrets, err = f.secrets(env); err != nil {
		return nil, err
	}
	if f.ca != "" {
		pem, err := os.ReadFile(f.ca)
		if err != nil {
			return nil, err
		}
		if o.RootCAs = x509.NewCertPool(); !o.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("--receiver-ca %s contains no PEM certificate", f.ca)
		}
	}
	return sink.NewWebhook(o)
}

// secrets returns the source of the signing secrets, after checking them; nil if there is none.
func (f *webhookFlags) secrets(env *cli.Env) (func() (sink.Secrets, error), error) {
	const variable = "LOCUS_WEBHOOK_SECRET"
	path, text := f.secretFile, env.Getenv(variable)
	if path == "" && text == "" {
		return nil, nil
	}
	read := func() (s sink.Secrets, err error) {
		content := []byte(text)
		if path != "" {
			if content, err = os.ReadFile(path); err != nil {
				return s, err
			}
		}
		if s, err = sink.ParseSecrets(string(content)); err != nil {
			return s, fmt.Errorf("%s: %w", cmp.Or(path, variable), err)
		}
		return s, nil
	}
	first, err := read()
	if info, statErr := os.Stat(path); statErr == nil && info.Mode().IsRegular() {
		return read, err
	}
	return func() (sink.Secrets, error) { return first, nil }, err // a pipe can be read only once
}

func (f *webhookFlags) addHeaders(h http.Header) error {
	for _, line := range f.headers {
		if err := sink.AddHeader(h, line); err != nil {
			return fmt.Errorf("--header: %w", err)
		}
	}
	if f.headerFile == "" {
		return nil
	}
	text, err := os.ReadFile(f.headerFile)
	if err != nil {
		return err
	}
	found := false
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		if err := sink.AddHeader(h, line); err != nil {
			return fmt.Errorf("%s, line %d: %w", f.headerFile, i+1, err)
		}
		found = true
	}
	if !found { // the requests would go out without the secret that was meant to be there
		return fmt.Errorf("%s has no header", f.headerFile)
	}
	return nil
}
