// Package readiness defines the message that a node prints once on standard output when it serves: its identity and
// addresses. "locus start" writes it, as text or as one line of JSON.
package readiness

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// Block is the message.
type Block struct {
	Version   string `json:"version"`
	ClusterID string `json:"cluster"`
	NodeID    string `json:"node"`
	StoreID   uint64 `json:"store"`
	Address   string `json:"address"` // gRPC address for clients and for --join
	Gossip    string `json:"gossip"`
	HTTP      string `json:"http"`
	HTTPS     bool   `json:"https"` // HTTP takes TLS
	Redis     string `json:"redis,omitempty"`
	Data      string `json:"data"`
	Insecure  bool   `json:"insecure"`
	PID       int    `json:"pid"`
}

// WriteText writes the block as text.
func (b Block) WriteText(w io.Writer) error {
	security := "TLS"
	scheme := "http"
	page := "the cluster in a browser"
	if b.Insecure {
		security = "none (--insecure: loopback only)"
	}
	if b.HTTPS {
		scheme = "https"
	}
	if !b.Insecure && !b.HTTPS {
		page += ", with a token"
	}
	redis := ""
	if b.Redis != "" {
		redis = "  redis     " + b.Redis + "\n"
	}
	_, err := fmt.Fprintf(w, `locus %s is ready: store %d of cluster %s
  clients   %s
  page      %s://%s/ (%s)
  gossip    %s
  http      %s://%s (/v1/kv /healthz /readyz /metrics /debug/pprof)
%s  data      %s
  security  %s
  pid       %d
`, b.Version, b.StoreID, b.ClusterID, b.Address, scheme, b.HTTP, page, b.Gossip, scheme, b.HTTP, redis, b.Data, security, b.PID)
	return err
}

// WriteJSON writes the block as one line of JSON. It has the time, level and msg of a log's line too, because containers
// put it into one log with those.
func (b Block) WriteJSON(w io.Writer) error {
	return output.JSONLine(w, struct {
		Time  time.Time `json:"time"`
		Level string    `json:"level"`
		Msg   string    `json:"msg"`
		Block
	}{time.Now(), "INFO", "node is ready", b})
}

// Read parses the output of WriteJSON. It returns io.EOF if the node ended without printing anything.
func Read(r io.Reader) (Block, error) {
	var b Block
	return b, json.NewDecoder(r).Decode(&b)
}
