package message

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
)

// AllRoutes asks for one page of routes after another, and returns them as one response. It changes req.
func AllRoutes(req *locuspb.RoutesRequest, ask func(*locuspb.RoutesRequest) (*locuspb.RoutesResponse, error)) (*locuspb.RoutesResponse, error) {
	var routes []*locuspb.Route
	for req.Paged = true; ; {
		m, err := ask(req)
		if err != nil {
			return nil, err
		}
		// A range is on two pages if it has grown between them.
		if n := len(routes); n > 0 && len(m.Routes) > 0 && routes[n-1].GetDescriptor_().GetRangeId() == m.Routes[0].GetDescriptor_().GetRangeId() {
			routes = routes[:n-1]
		}
		routes = append(routes, m.Routes...)
		if req.Limit > 0 || bytes.Compare(m.Resume, req.GetSpan().GetStart()) <= 0 {
			m.Routes = routes
			return m, nil
		}
		req.Span = &locuspb.Span{Start: m.Resume, End: req.GetSpan().GetEnd()}
	}
}

// AllKeyspaces asks for one page of keyspaces after another, and returns them as one response, sorted by name. It changes
// req. A node of an earlier release, or one without a placement driver, answers any request with all keyspaces.
func AllKeyspaces(req *locuspb.ListKeyspacesRequest, ask func(*locuspb.ListKeyspacesRequest) (*locuspb.ListKeyspacesResponse, error)) (*locuspb.ListKeyspacesResponse, error) {
	var all []*locuspb.Keyspace
	for req.Paged = true; ; {
		m, err := ask(req)
		if err != nil {
			return nil, err
		}
		for _, k := range m.Keyspaces {
			if (req.AfterId == 0 || k.GetId() > req.AfterId) && (req.Name == "" || k.GetName() == req.Name) {
				all = append(all, k)
			}
		}
		if m.ResumeAfter > req.AfterId {
			req.AfterId = m.ResumeAfter
			continue
		}
		// If a name has passed to another keyspace between two pages, the newer one counts.
		slices.SortFunc(all, func(a, b *locuspb.Keyspace) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(b.Id, a.Id)) })
		m.Keyspaces = slices.CompactFunc(all, func(a, b *locuspb.Keyspace) bool { return a.Name == b.Name && !a.Dropped })
		return m, nil
	}
}

// PageBytes is the size at which a page of a long list ends. Its last item may exceed that, but a page stays far below
// the largest message.
const PageBytes = 1 << 20

// PageBudget counts the bytes of one page. The zero value is an empty page.
type PageBudget struct {
	Unlimited bool // the page is never full, because the receiver can't ask for another
	spent     int
}

// Spend adds the size of an item.
func (b *PageBudget) Spend(bytes int) { b.spent += bytes }

// Full reports whether the page should get no more items.
func (b *PageBudget) Full() bool { return !b.Unlimited && b.spent >= PageBytes }
