package web

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/client"
)

// maxViewers bounds the users whose answers are kept. The one who has not looked for the longest time makes room.
const maxViewers = 64

// Viewer is whoever has made a request.
type Viewer struct {
	// User is the same for viewers who may see each other's answers.
	User string
	// Revision is a comparable value that changes when the user's permissions may have changed.
	Revision any
	// Open returns a client with the user's permissions, which is needed until its context ends.
	Open func(context.Context) (Cluster, error)
}

// Pages serves a Page for each user, because the cluster's answers depend on who asks. Make it with NewPages, end it
// with Close.
type Pages struct {
	store    client.StoreID
	viewerOf func(*http.Request) Viewer
	closing  sync.WaitGroup
	mu       struct {
		sync.Mutex
		byUser map[string]*userPage // nil after Close
	}
}

type userPage struct {
	*Page
	viewer atomic.Pointer[Viewer] // the latest one: the credentials of an earlier one may have expired
	used   time.Time              // guarded by Pages.mu
}

// NewPages makes the pages of the node with a store.
func NewPages(store client.StoreID, viewerOf func(*http.Request) Viewer) *Pages {
	p := &Pages{store: store, viewerOf: viewerOf}
	p.mu.byUser = make(map[string]*userPage)
	return p
}

// ServeHTTP implements http.Handler.
func (p *Pages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	page := p.pageOf(p.viewerOf(r))
	if page == nil {
		http.Error(w, "the node is stopping", http.StatusServiceUnavailable)
		return
	}
	page.ServeHTTP(w, r)
}

// pageOf returns a viewer's page; nil after Close.
func (p *Pages) pageOf(v Viewer) *userPage {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.byUser == nil {
		return nil
	}
	if old := p.mu.byUser[v.User]; old != nil && old.viewer.Load().Revision != v.Revision {
		p.drop(v.User)
	}
	page := p.mu.byUser[v.User]
	if page == nil {
		p.makeRoom()
		page = &userPage{}
		page.Page = New(p.store, func(ctx context.Context) (Cluster, error) { return page.viewer.Load().Open(ctx) })
		p.mu.byUser[v.User] = page
	}
	page.viewer.Store(&v)
	page.used = time.Now()
	return page
}

// makeRoom drops a page if there are maxViewers. REQUIRES: p.mu is locked.
func (p *Pages) makeRoom() {
	if len(p.mu.byUser) < maxViewers {
		return
	}
	var oldest *userPage
	for _, page := range p.mu.byUser {
		if oldest == nil || page.used.Before(oldest.used) {
			oldest = page
		}
	}
	p.drop(oldest.viewer.Load().User)
}

// drop closes a user's page in the background. REQUIRES: p.mu is locked.
func (p *Pages) drop(user string) {
	p.closing.Go(p.mu.byUser[user].Close)
	delete(p.mu.byUser, user)
}

// Close ends the questions that are under way. Later requests get an error.
func (p *Pages) Close() {
	p.mu.Lock()
	for user := range p.mu.byUser {
		p.drop(user)
	}
	p.mu.byUser = nil
	p.mu.Unlock()
	p.closing.Wait()
}
