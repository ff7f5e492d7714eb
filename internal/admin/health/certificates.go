package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
)

// Ending returns the stores of the nodes whose certificate should be replaced, or the CA that signed it.
func Ending(nodes []client.NodeInfo) (out []client.StoreID) {
	for _, n := range nodes {
		if c := n.Certificate; c != nil && n.State != "dead" && (c.ExpiresSoon || c.AuthorityExpiresSoon) {
			out = append(out, n.Store)
		}
	}
	return out
}

// ended returns the stores of the live nodes whose certificate has expired, or whose CA has. They take no
// new connections, but may still lead ranges.
func ended(nodes []client.NodeInfo) (out []client.StoreID) {
	for _, n := range nodes {
		if n.State == "up" && hasEnded(n.Certificate) {
			out = append(out, n.Store)
		}
	}
	return out
}

// endedText names the live nodes whose certificate has expired. It is empty if there are none.
func endedText(nodes []client.NodeInfo) string {
	if list := ended(nodes); len(list) > 0 {
		return fmt.Sprintf("the certificate of %s has expired", stores(list))
	}
	return ""
}

// hasEnded reports whether a certificate has expired, or the CA that signed it. c may be nil.
func hasEnded(c *client.CertificateInfo) bool {
	now := time.Now()
	return c != nil && (past(c.Expires, now) || past(c.AuthorityExpires, now))
}

// past reports whether a time is known and over.
func past(t, now time.Time) bool { return !t.IsZero() && now.After(t) }

// endingCertificates tells of the certificates that should be replaced. Those that expire at the same time share a line.
func endingCertificates(nodes []client.NodeInfo) (lines []string) {
	certs, authorities := make(map[time.Time][]client.StoreID), make(map[time.Time][]client.StoreID)
	var ends []time.Time
	for _, n := range nodes {
		if c := n.Certificate; c != nil && n.State != "dead" {
			if c.ExpiresSoon {
				certs[c.Expires] = append(certs[c.Expires], n.Store)
				ends = append(ends, c.Expires)
			}
			if c.AuthorityExpiresSoon {
				authorities[c.AuthorityExpires] = append(authorities[c.AuthorityExpires], n.Store)
				ends = append(ends, c.AuthorityExpires)
			}
		}
	}
	slices.SortFunc(ends, time.Time.Compare)
	for _, at := range slices.Compact(ends) {
		text, ended := at.UTC().Format(time.RFC3339), time.Now().After(at)
		if stores := authorities[at]; stores != nil {
			line := "the CA certificate of%s expires at %s, and no new connection works after that: replace it on all nodes and clients"
			if ended {
				line = "the CA certificate of%s expired at %s, and no new connection works: replace it on all nodes and clients"
			}
			lines = append(lines, fmt.Sprintf(line, names(stores, " s%d"), text))
		}
		if stores := certs[at]; stores != nil {
			line := "the certificates of%s expire at %s: replace the files, no restart is needed"
			if ended {
				line = "the certificates of%s expired at %s, and no new connection to them works: replace the files, no restart is needed"
			}
			lines = append(lines, fmt.Sprintf(line, names(stores, " s%d"), text))
		}
	}
	return lines
}
