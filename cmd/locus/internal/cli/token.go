package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/locuskv/locus/client"
)

// maxTokenFile is far more than a token with white space around it.
const maxTokenFile = 4 << 10

// tokenSource returns the value of client.Options.Token; nil if the user has given no token. A regular file is read again
// whenever the client asks, so a long-running command picks up a renewed token. A pipe can be read only once.
func (env *Env) tokenSource() (func(context.Context) (string, error), error) {
	name := env.TokenFile
	switch {
	case name == "" && env.token == "":
		return nil, nil
	case name == "":
		return client.StaticToken(env.token), nil
	}
	first, err := readToken(name)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return client.StaticToken(first), nil
	}
	return func(context.Context) (string, error) { return readToken(name) }, nil
}

func readToken(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", fmt.Errorf("--token-file: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxTokenFile+1))
	switch token := strings.TrimSpace(strings.TrimPrefix(string(b), "\ufeff")); {
	case err != nil:
		return "", fmt.Errorf("--token-file: %w", err)
	case token == "":
		return "", fmt.Errorf("--token-file %s is empty", name)
	case len(b) > maxTokenFile || len(strings.Fields(token)) > 1:
		return "", fmt.Errorf("--token-file %s must contain one token and nothing else", name)
	default:
		return token, nil
	}
}
