package s3

import (
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// conditional is a server that stores files only if their names are free.
type conditional struct {
	answer int // to requests with a condition; 0: it is checked
	mu     sync.Mutex
	files  map[string]string
	race   func() // is called before a request with a condition is answered; may be nil
}

func (s *conditional) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	condition := r.Header.Get("If-None-Match") == "*"
	if condition && s.race != nil {
		s.race()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	content, exists := s.files[r.URL.Path]
	switch {
	case r.Method == http.MethodHead && !exists:
		w.WriteHeader(http.StatusNotFound)
	case r.Method == http.MethodHead:
		w.Header().Set("Last-Modified", "Thu, 24 Dec 2026 00:00:00 GMT")
		w.Header().Set("Content-Length", fmt.Sprint(len(content)))
	case condition && s.answer != 0:
		w.WriteHeader(s.answer)
		fmt.Fprintf(w, "<Error><Code>NotImplemented</Code></Error>")
	case condition && exists:
		w.WriteHeader(http.StatusPreconditionFailed)
		fmt.Fprintf(w, "<Error><Code>PreconditionFailed</Code></Error>")
	default:
		body, _ := io.ReadAll(r.Body)
		s.files[r.URL.Path] = string(body)
	}
}

// TestPutNew: of two processes that store the same file the first one wins. Servers that refuse conditional requests get
// unconditional ones.
func TestPutNew(t *testing.T) {
	configure(t, "")
	for _, answer := range []int{0, http.StatusNotImplemented} {
		s := &conditional{answer: answer, files: map[string]string{}}
		server := httptest.NewServer(s)
		defer server.Close()
		t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
		t.Setenv("AWS_REGION", "us-east-1")
		t.Setenv("AWS_ACCESS_KEY_ID", "id")
		t.Setenv("AWS_SECRET_ACCESS_KEY", "password")
		b, err := Open("s3://backups")
		require.NoError(t, err)
		require.NoError(t, b.PutNew(t.Context(), "a", []byte("first")))
		require.ErrorIs(t, b.PutNew(t.Context(), "a", []byte("second")), fs.ErrExist)
		if answer == 0 {
			s.race = func() { require.NoError(t, b.Put(t.Context(), "b", []byte("first"))) }
			require.ErrorIs(t, b.PutNew(t.Context(), "b", []byte("second")), fs.ErrExist)
		}
		for name, content := range s.files {
			require.Contains(t, content, "first", name)
		}
	}
}
