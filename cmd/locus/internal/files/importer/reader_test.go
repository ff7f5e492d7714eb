package importer

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/files/input"
)

// TestStreamsWithoutEnd: a record is returned as soon as its line has arrived, as with "tail -f".
func TestStreamsWithoutEnd(t *testing.T) {
	for name, c := range map[string]struct {
		o          Options
		head, line string
		want       string
	}{
		"JSON":               {Options{}, "", `{"id":1}` + "\n", `{"id":1}`},
		"JSON with an array": {Options{}, "", `{"id":1,"of":[{"n":1}]}` + "\n", `{"id":1,"of":[{"n":1}]}`},
		"CSV, text":          {Options{Text: true}, "id,n\n", "1,2\n", `{"id":"1","n":"2"}`},
		"CSV, typed":         {Options{Types: map[string]Type{"id": Number, "n": Text}}, "id,n\n", "1,2\n", `{"id":1,"n":"2"}`},
		"lines":              {Options{Format: Lines}, "", "a b\n", `{"line":"a b"}`},
		"lines, found":       {Options{}, "", "2026-01-02 03:04:05 a\n", `{"line":"2026-01-02 03:04:05 a"}`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				out, in := io.Pipe()
				more := make(chan struct{})
				go func() {
					_, _ = io.WriteString(in, c.head+c.line)
					for range more {
						_, _ = io.WriteString(in, c.line)
					}
					in.Close()
				}()
				f, err := input.Open("-", input.Options{Stdin: out, Note: func(s string) { t.Error(s) }})
				require.NoError(t, err)
				r, err := Open(f, c.o)
				require.NoError(t, err)
				for range 3 {
					rec, err := r.Next()
					require.NoError(t, err)
					require.Equal(t, c.want, string(rec.Value))
					more <- struct{}{}
				}
				close(more)
				_, err = r.Next()
				require.NoError(t, err)
				_, err = r.Next()
				require.ErrorIs(t, err, io.EOF)
				require.NoError(t, r.Close())
				require.NoError(t, f.Close())
			})
		})
	}
}
