//go:build integration

package redisdoor_test

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// readAnswer returns the bytes of one answer.
func readAnswer(in *bufio.Reader) (string, error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return line, err
	}
	head := strings.TrimSuffix(line, "\r\n")
	if len(head) == len(line) || head == "" {
		return line, fmt.Errorf("the line %q is no answer", line)
	}
	if strings.IndexByte("+-:_", head[0]) >= 0 {
		return line, nil
	}
	n, err := strconv.Atoi(head[1:])
	switch {
	case err != nil:
		return line, err
	case n < 0:
		return line, nil
	}
	switch head[0] {
	case '$', '=':
		rest := make([]byte, n+2)
		_, err = io.ReadFull(in, rest)
		return line + string(rest), err
	case '%':
		n *= 2
	case '*', '~':
	default:
		return line, fmt.Errorf("the line %q is no answer", line)
	}
	for range n {
		element, err := readAnswer(in)
		line += element
		if err != nil {
			return line, err
		}
	}
	return line, nil
}

// bulk is a command as programs send it.
func bulk(args ...string) string {
	out := fmt.Sprintf("*%d\r\n", len(args))
	for _, arg := range args {
		out += fmt.Sprintf("$%d\r\n%s\r\n", len(arg), arg)
	}
	return out
}
