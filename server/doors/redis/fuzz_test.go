//go:build integration

package redisdoor_test

import (
	"bufio"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// FuzzConnection: whatever a client sends, it gets answers in Redis's protocol, and the door has all its memory back when
// the client has gone.
func FuzzConnection(f *testing.F) {
	for _, s := range []string{
		bulk("SET", "a", "1", "EX", "10") + bulk("GET", "a"), "MULTI\r\nINCR a\r\nEXEC\r\n", "HELLO 3 SETNAME x\r\nGET none\r\nCOMMAND\r\nINFO\r\n",
		"*1\r\n$9223372036854775807\r\n", "*2147483647\r\n$0\r\n\r\n", "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$536870912\r\nx", "SCAN 0 MATCH [a-\\\r\n",
		"FCALL counter 1 a 1\r\nFCALL_RO square 0 \"\\xff\"\r\n", "SETRANGE a 1000000000000 x\r\nSETRANGE a 500000 x\r\nMGET a a a\r\n", "WATCH a\r\nMULTI\r\nFOO\r\nEXEC",
		"GETRANGE a -9223372036854775808 9223372036854775807\r\n", "EXPIRE a -9223372036854775808\r\nCLIENT INFO\r\nCONFIG GET *\r\n", "'\\'\r\n\"\\x", "*1\r\n$0\r\n\r\n",
	} {
		f.Add([]byte(s))
	}
	d, address := serve(f, tags, redisdoor.Options{})
	free := d.Free()
	f.Fuzz(func(t *testing.T, sent []byte) {
		c, err := net.Dial("tcp", address)
		require.NoError(t, err)
		defer c.Close()
		require.NoError(t, c.SetDeadline(time.Now().Add(time.Minute)))
		go func() {
			_, _ = c.Write(sent) // the door may close before the end
			_ = c.(*net.TCPConn).CloseWrite()
		}()
		in := bufio.NewReader(c)
		for {
			a, err := readAnswer(in)
			if a == "" && err != nil {
				break // the end, or a reset because the door has not read everything
			}
			require.NoError(t, err, "%q", a)
		}
		_, err = in.ReadByte()
		require.Error(t, err)
		require.NotErrorIs(t, err, io.ErrNoProgress)
		require.Eventually(t, func() bool { return d.Free() == free }, time.Minute, time.Millisecond)
	})
}
