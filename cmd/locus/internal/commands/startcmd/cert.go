package startcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/startcmd/certs"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/tlsfiles"
)

const (
	day               = 24 * time.Hour
	authorityLifetime = 3650 * day
	certLifetime      = 365 * day
)

// CertCommand returns "locus cert".
func CertCommand(env *cli.Env) *cobra.Command {
	c := cli.CommandGroup("cert", "Create and inspect TLS certificates",
		"  locus cert create-ca\n  locus cert create-node n1.example.com 10.0.0.1\n  locus cert create-client root",
		certAuthority(env), certNode(env), certClient(env), certShow(env))
	c.Long = `Create the certificates of a cluster that runs with TLS: first a CA, then one certificate for each node and client.
Nodes and clients trust whatever the CA (certificate authority) has signed, so keep its key, ca.key, away from them.`
	return c
}

// certFlags are those of the commands that make certificates.
type certFlags struct {
	dir      string
	lifetime time.Duration
	replace  bool
}

func (f *certFlags) register(c *cobra.Command, lifetime time.Duration) {
	c.Flags().StringVar(&f.dir, "dir", "certs", "directory of the certificates and of the CA key")
	c.Flags().DurationVar(&f.lifetime, "valid-for", 0, fmt.Sprintf("validity period: 90d, 12h (default %dd)", lifetime/day))
	run := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case f.lifetime < 0 || f.lifetime == 0 && cmd.Flag("valid-for").Changed:
			return cli.Usage(fmt.Errorf("--valid-for %s: the validity period must be positive", f.lifetime))
		case f.lifetime == 0:
			f.lifetime = lifetime
		}
		return run(cmd, args)
	}
}

func (f *certFlags) registerReplace(c *cobra.Command) {
	c.Flags().BoolVar(&f.replace, "replace", false, "overwrite the files if they exist, to renew a certificate")
}

func certAuthority(env *cli.Env) *cobra.Command {
	var f certFlags
	c := &cobra.Command{
		Use: "create-ca", Short: "Create a certificate authority (CA) that signs node and client certificates",
		Long: `Create a CA: ca.pem, which every node and client needs, and ca.key, which signs certificates. Existing files are never
overwritten, because all certificates of the old CA would be rejected.`,
		Example: "  locus cert create-ca\n  locus cert create-ca --dir /secure/locus --valid-for 1825d", Args: cli.ExactArgs(0),
	}
	c.RunE = func(*cobra.Command, []string) error {
		made, err := certs.CreateAuthority(f.dir, f.lifetime)
		if err != nil {
			return err
		}
		return printCreated(env, made, "keep it away from nodes and clients")
	}
	f.register(c, authorityLifetime)
	return c
}

func certNode(env *cli.Env) *cobra.Command {
	var f certFlags
	c := &cobra.Command{
		Use: "create-node HOST...", Short: "Create a node certificate",
		Long: `Create a node certificate. It is valid for the names and IP addresses by which clients and other nodes reach it, and for
localhost. It also has the name ` + tlsfiles.NodeName + `, by which nodes recognize each other.`,
		Example: "  locus cert create-node n1.example.com 10.0.0.1\n  locus cert create-node n1.example.com 10.0.0.1 --replace", Args: cobra.ArbitraryArgs,
	}
	c.RunE = func(_ *cobra.Command, args []string) error {
		hosts, err := certs.ParseHosts(args)
		if err != nil {
			return cli.Usage(err)
		}
		ca, err := certs.Open(f.dir)
		if err != nil {
			return err
		}
		made, missing, err := ca.CreateNode(hosts, f.lifetime, f.replace)
		if err != nil {
			return explainExists(err)
		}
		for _, note := range hosts.Notes {
			fmt.Fprintln(env.Err, note)
		}
		if len(missing) > 0 {
			fmt.Fprintf(env.Err, "the certificate that it replaces was also for %s\n", strings.Join(missing, ", "))
		}
		return printSigned(env, made, ca, f.lifetime)
	}
	f.register(c, certLifetime)
	f.registerReplace(c)
	return c
}

func certClient(env *cli.Env) *cobra.Command {
	var f certFlags
	c := &cobra.Command{
		Use: "create-client NAME", Short: "Create a client certificate",
		Long: `Create the client certificate of the user NAME. The user root administers a new cluster. Any other user needs
"locus user create" and grants.`,
		Example: "  locus cert create-client root", Args: cli.ExactArgs(1),
	}
	c.RunE = func(_ *cobra.Command, args []string) error {
		if err := certs.CheckClient(args[0]); err != nil {
			return cli.Usage(err)
		}
		ca, err := certs.Open(f.dir)
		if err != nil {
			return err
		}
		made, err := ca.CreateClient(args[0], f.lifetime, f.replace)
		if err != nil {
			return explainExists(err)
		}
		return printSigned(env, made, ca, f.lifetime)
	}
	f.register(c, certLifetime)
	f.registerReplace(c)
	return c
}

func explainExists(err error) error {
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w; --replace renews it", err)
	}
	return err
}

// printSigned prints what was created, and notes that the authority ends before the certificate would.
func printSigned(env *cli.Env, c certs.Created, ca *certs.Authority, lifetime time.Duration) error {
	if time.Until(ca.Ends()) < lifetime {
		fmt.Fprintf(env.Err, "it expires with its CA, at %s\n", endText(ca.Ends()))
	}
	return printCreated(env, c, "its key")
}

// createdJSON is a new certificate in --output json.
type createdJSON struct {
	Certificate string   `json:"certificate"`
	Key         string   `json:"key"`
	Hosts       []string `json:"hosts"`
	Ends        string   `json:"ends"`
}

func printCreated(env *cli.Env, c certs.Created, key string) error {
	hosts, ends := tlsfiles.Names(c.Leaf), c.Leaf.NotAfter.UTC()
	if env.JSON() {
		return output.JSON(env.Out, createdJSON{c.Cert, c.Key, hosts, ends.Format(time.RFC3339)})
	}
	about := "for clients"
	switch {
	case c.Leaf.IsCA:
		about = "for all nodes and clients"
	case len(hosts) > 0:
		about = "for " + strings.Join(hosts, ", ")
	}
	t := fmt.Sprintf("%s  %s, until %s\n%s  %s\n", c.Cert, about, endText(ends), c.Key, key)
	_, err := fmt.Fprint(env.Out, t)
	return err
}

// endText is the day on which a certificate ends, with the time if that is near or was a short while ago.
func endText(t time.Time) string {
	if time.Until(t).Abs() < 2*day {
		return t.UTC().Format("2006-01-02 15:04 UTC")
	}
	return t.UTC().Format(time.DateOnly)
}

func certShow(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "show FILE...", Short: "Show the purpose, expiry time and problems of certificates",
		Long: `Show what certificates are for, and when they expire. The key of a.pem is looked for in a.key and in the files that are given,
its CA in ca.pem beside it and in the files that are given. Problems are reported on standard error, with exit status 1.`,
		Example: "  locus cert show certs/*.pem", Args: cobra.MinimumNArgs(1),
	}
	c.RunE = func(_ *cobra.Command, args []string) error {
		list, err := certs.Examine(args)
		if len(list) == 0 {
			return err
		}
		return errors.Join(err, printShown(env, list))
	}
	return c
}

// shownJSON is a certificate in --output json.
type shownJSON struct {
	File     string   `json:"file"`
	Kind     string   `json:"kind"`
	Name     string   `json:"name"`
	Hosts    []string `json:"hosts"`
	From     string   `json:"from"`
	Until    string   `json:"until"`
	SignedBy string   `json:"signed_by"`
	Key      string   `json:"key"`
	Problems []string `json:"problems"`
}

func printShown(env *cli.Env, list []certs.Shown) error {
	var (
		problems []error
		out      []shownJSON
	)
	t := output.NewTable("file", "for", "name", "hosts", "until", "signed by", "key")
	for _, c := range list {
		out = append(out, shownJSON{
			c.File, c.Kind, c.Name, c.Hosts, c.From.UTC().Format(time.RFC3339), c.Until.UTC().Format(time.RFC3339), c.Signer, c.Key, c.Problems,
		})
		t.Row(c.File, c.Kind, printable(c.Name), printable(cmp.Or(strings.Join(c.Hosts, " "), "-")), endText(c.Until), printable(cmp.Or(c.Signer, "-")), cmp.Or(c.Key, "-"))
		for _, p := range c.Problems {
			problems = append(problems, fmt.Errorf("%s: %s", c.File, p))
		}
	}
	if env.JSON() {
		return errors.Join(append(problems, output.JSON(env.Out, out))...)
	}
	return errors.Join(append(problems, t.Write(env.Out, ""))...)
}

// printable escapes what would mislead a terminal: certificates may come from anywhere.
func printable(text string) string { return output.Printable([]byte(text)) }
