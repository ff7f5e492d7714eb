//go:build integration

package oversize

import (
	"bufio"
	"fmt"
	"iter"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func bulk(text string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(text), text) }

// describedCommand matches the name and the arity in the answer to COMMAND.
var describedCommand = regexp.MustCompile(`\*\d+\r\n\$\d+\r\n([a-z_]+)\r\n:-?\d+`)

func redisRequests(t *testing.T, p plan) iter.Seq[request] {
	// send follows a command with QUIT, and returns the beginning of all answers.
	send := func(command []byte, limit int) string {
		conn, err := p.Dial(t.Context(), p.Nodes[0].RedisAddr())
		require.NoError(t, err)
		defer conn.Close()
		_, _ = conn.Write(command) // the node closes the connection after an error of the protocol
		_, _ = conn.Write([]byte("QUIT\r\n"))
		answers, _ := bufio.NewReaderSize(conn, limit).Peek(limit)
		return string(answers)
	}
	commands := describedCommand.FindAllStringSubmatch(send([]byte("COMMAND\r\n"), 1<<20), -1)
	require.Contains(t, send([]byte("COMMAND COUNT\r\n"), 100), fmt.Sprintf(":%d\r\n", len(commands)))

	n := p.size / 4 // arguments, which are more than a command may have
	shapes := map[string]struct {
		count int
		text  string
	}{
		"array":   {n, strings.Repeat(bulk(""), n)},
		"string":  {1, bulk(repeated("a", p.size))},
		"value":   {2, bulk("k") + bulk(repeated("a", p.size))},
		"nesting": {1, repeated("*1\r\n", p.size)},
	}
	return func(yield func(request) bool) {
		for _, described := range commands {
			for name, args := range shapes {
				command := fmt.Appendf(nil, "*%d\r\n%s%s", 1+args.count, bulk(described[1]), args.text)
				if !yield(request{described[1] + ": " + name, len(command), func() string { return send(command, 200) }}) {
					return
				}
			}
		}
	}
}
