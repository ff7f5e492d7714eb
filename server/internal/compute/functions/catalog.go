package functions

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/boottime"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// Catalog holds the registered functions on the node that runs the placement driver. Only that node changes them, so
// it caches the records and does not read them again before each change. Two conditions on every write guarantee that
// no other node writes in between:
//
//   - the term: the number of the driver's term must be the one in the records. A driver that was replaced and does
//     not know it yet changes nothing, whenever its writes arrive.
//   - the epoch: the number in the record "registry", which the catalog raises before it reads the records. A write
//     whose outcome is unknown may still arrive. The catalog then reads the records again, and once it has raised the
//     epoch, the write is refused.
//
// Modules are written before the version that names them, and deleted after it. Chunks that belong to no version,
// because of a crash in between or a failed registration, are deleted by the first change after the records were read.
type Catalog struct {
	records Records
	now     func() hlc.Timestamp

	// lock is a mutex that respects contexts: one reading or change of the records at a time. It guards the fields
	// below, up to swept.
	lock     chan struct{}
	registry *registry
	term     *locuspb.Condition
	epoch    *locuspb.Condition
	swept    bool // every stored module belongs to a version

	// Admit, if set, can refuse new versions. No other change comes between its call and theirs.
	Admit     func(context.Context, *locuspb.AddVersionsRequest) error
	Monotonic func() time.Duration // boottime.Now: it goes on while the machine sleeps
	// life is the context of work that goes on after its caller has gone, because others wait for it too. working
	// counts that work. It grows only under mu, and not once closed is set.
	life    context.Context
	working sync.WaitGroup

	mu struct {
		sync.Mutex
		term       []byte // the term that list belongs to; nil: there is no list
		list       []*locuspb.FunctionInfo
		tag        uint64        // of list; random, and not 0
		last       *confirmation // the latest that succeeded; nil: none has
		confirming *confirmation // the one under way; nil: none
		closed     bool
	}
}

// confirmation is a linearizable read of the record that holds the driver's term. It finds out whether this node
// still runs the driver.
type confirmation struct {
	term  []byte
	began time.Duration // by Catalog.Monotonic
	done  chan struct{}
	err   error // valid once done is closed; nil: the term is still current
}

// Records is access to the system keyspace.
type Records interface {
	Scan(ctx context.Context, span keys.Span) ([]placement.Record, error)
	// ScanKeys is Scan without the values.
	ScanKeys(ctx context.Context, span keys.Span) ([]placement.Record, error)
	Write(ctx context.Context, key []byte, w *locuspb.WriteRequest) (more bool, err error)
}

func NewCatalog(life context.Context, records Records, now func() hlc.Timestamp) *Catalog {
	return &Catalog{records: records, now: now, lock: make(chan struct{}, 1), Monotonic: boottime.Now, life: life}
}

// Close waits for the work under way. REQUIRES: life has ended.
func (c *Catalog) Close() {
	c.mu.Lock()
	c.mu.closed = true
	c.mu.Unlock()
	c.working.Wait()
}

// List returns all versions of all functions, ordered by name and version, as of a term. The messages must not be
// changed.
func (c *Catalog) List(ctx context.Context, term *locuspb.Condition) ([]*locuspb.FunctionInfo, error) {
	list, _, err := c.Changed(ctx, term, 0)
	return list, err
}

// Changed is List for a node that has the list with the tag known. If that is the current tag, it returns no list.
func (c *Catalog) Changed(ctx context.Context, term *locuspb.Condition, known uint64) (list []*locuspb.FunctionInfo, tag uint64, err error) {
	cached := func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		list, tag = c.mu.list, c.mu.tag
		return bytes.Equal(c.mu.term, term.Value)
	}
	if !cached() {
		err = c.withLock(ctx, term, func() error {
			cached()
			return nil
		})
	}
	if err != nil || tag == known {
		list = nil
	}
	return list, tag, err
}

// Confirm returns nil if the term was current at some moment after since (by Catalog.Monotonic), and
// *api.NotDriverError if it was not. The driver's node does not know that by itself: the process may have been
// paused, and if the system range is quiescent, a leader that is cut off does not learn that it has been replaced.
// Only a linearizable read of the record tells.
func (c *Catalog) Confirm(ctx context.Context, term *locuspb.Condition, since time.Duration) error {
	for !c.ConfirmedSince(term, since) {
		r := c.startConfirmation(term)
		if r == nil {
			return errClosing
		}
		select {
		case <-r.done:
		case <-ctx.Done():
			return ctx.Err()
		}
		if r.err != nil && r.began >= since {
			return r.err
		}
	}
	return nil
}

// ConfirmedSince reports whether the term is known to have been current at some moment after since.
func (c *Catalog) ConfirmedSince(term *locuspb.Condition, since time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.mu.last
	return r != nil && r.began >= since && bytes.Equal(r.term, term.Value)
}

// startConfirmation starts a confirmation, or returns the one under way; nil after close.
func (c *Catalog) startConfirmation(term *locuspb.Condition) *confirmation {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.mu.confirming; r != nil && bytes.Equal(r.term, term.Value) {
		return r
	}
	if c.mu.closed {
		return nil
	}
	r := &confirmation{term: term.Value, began: c.Monotonic(), done: make(chan struct{})}
	c.mu.confirming = r
	c.working.Go(func() {
		r.err = c.readTerm(term)
		c.mu.Lock()
		defer c.mu.Unlock()
		if r.err == nil && (c.mu.last == nil || c.mu.last.began < r.began) {
			c.mu.last = r
		}
		if c.mu.confirming == r {
			c.mu.confirming = nil
		}
		close(r.done)
	})
	return r
}

// readTerm reads the record of the term, and fails if it holds another one.
func (c *Catalog) readTerm(term *locuspb.Condition) error {
	ctx, cancel := context.WithTimeout(c.life, kvclient.TryTimeout)
	defer cancel()
	now, err := c.records.Scan(ctx, keys.KeySpan(term.Key))
	switch {
	case err != nil:
		return &api.UnavailableError{Reason: fmt.Sprintf("the node does not know whether it still runs the placement driver: %v", err)}
	case len(now) != 1 || !bytes.Equal(now[0].Value, term.Value):
		return &api.NotDriverError{}
	}
	return nil
}

// withLock runs f while it holds the lock and the records have been read. If f fails in a write whose outcome is
// unknown, the records are read again before the next use.
func (c *Catalog) withLock(ctx context.Context, term *locuspb.Condition, f func() error) error {
	select {
	case c.lock <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	if c.registry != nil && bytes.Equal(c.term.GetValue(), term.Value) {
		defer c.unlock()
		return f()
	}
	read := c.reread(term)
	select {
	case err := <-read:
		defer c.unlock()
		if err != nil {
			return err
		}
		return f()
	case <-ctx.Done():
		go func() {
			<-read
			c.unlock()
		}()
		return ctx.Err()
	}
}

// reread starts reloading the records. REQUIRES: the lock, until the result arrives. The read outlives a canceled
// caller: all nodes wait for the first list, so an aborted read would only have to start again.
func (c *Catalog) reread(term *locuspb.Condition) <-chan error {
	read := make(chan error, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		read <- errClosing
		return read
	}
	c.working.Go(func() {
		ctx, cancel := context.WithTimeout(c.life, kvclient.WriteTimeout)
		defer cancel()
		read <- c.read(ctx, term)
	})
	return read
}

func (c *Catalog) unlock() { <-c.lock }

// read raises the epoch and reads the records.
func (c *Catalog) read(ctx context.Context, term *locuspb.Condition) error {
	c.invalidate()
	for c.registry == nil {
		now, err := c.records.Scan(ctx, keys.KeySpan(registryKey()))
		if err != nil {
			return err
		}
		was := &locuspb.Condition{Key: registryKey(), Kind: locuspb.Condition_ABSENT}
		number := uint64(0)
		if len(now) > 0 {
			if len(now[0].Value) != 8 {
				return fmt.Errorf("server: record %q has %d bytes, not 8", keyRegistry, len(now[0].Value))
			}
			number = binary.BigEndian.Uint64(now[0].Value)
			was.Kind, was.Value = locuspb.Condition_VALUE, now[0].Value
		}
		epoch := binary.BigEndian.AppendUint64(nil, number+1)
		_, err = c.records.Write(ctx, registryKey(), &locuspb.WriteRequest{
			Mutations:  []*locuspb.Mutation{{Key: registryKey(), Value: epoch}},
			Conditions: []*locuspb.Condition{term, was},
		})
		if other, ok := errors.AsType[*api.ConditionError](err); ok && bytes.Equal(other.Key, registryKey()) {
			continue // an earlier write of ours, which was given up, has arrived after all
		}
		if err != nil {
			return asNotDriver(err, term)
		}
		records, err := c.records.Scan(ctx, keys.PrefixSpan(kvclient.SystemLayout.Encode([]byte(prefixFunction))))
		if err != nil {
			return err
		}
		g, err := readRegistry(records)
		if err != nil {
			return err
		}
		c.term, c.swept = term, false
		c.epoch = &locuspb.Condition{Key: registryKey(), Kind: locuspb.Condition_VALUE, Value: epoch}
		c.setRegistry(g)
	}
	return nil
}

// invalidate makes the next caller of withLock read the records again.
func (c *Catalog) invalidate() {
	c.registry = nil
	c.mu.Lock()
	c.mu.term = nil
	c.mu.Unlock()
}

// setRegistry replaces the cached records.
func (c *Catalog) setRegistry(g *registry) {
	c.registry = g
	list := g.list()
	c.mu.Lock()
	c.mu.term = c.term.Value
	c.mu.list = list
	c.mu.tag = rand.Uint64() | 1
	c.mu.Unlock()
}

// asNotDriver turns a failed condition on the term into *api.NotDriverError, which callers follow to the new driver.
func asNotDriver(err error, term *locuspb.Condition) error {
	if other, ok := errors.AsType[*api.ConditionError](err); ok && bytes.Equal(other.Key, term.Key) {
		return &api.NotDriverError{}
	}
	return err
}

// commit writes changed records under both conditions. REQUIRES: the lock.
func (c *Catalog) commit(ctx context.Context, changed []*locuspb.Mutation) error {
	_, err := c.records.Write(ctx, registryKey(), &locuspb.WriteRequest{
		Mutations: changed, Conditions: []*locuspb.Condition{c.term, c.epoch},
	})
	if err == nil {
		return nil
	}
	term := c.term
	c.invalidate() // the write may have arrived, or may still arrive
	return asNotDriver(err, term)
}

// change applies plan to a copy of the records, writes the mutations that it returns, and then keeps the copy.
// REQUIRES: the lock.
func (c *Catalog) change(ctx context.Context, plan func(*registry) ([]*locuspb.Mutation, error)) error {
	next := c.registry.clone()
	changed, err := plan(next)
	if err != nil {
		return err
	}
	if len(changed) == 0 {
		return c.readTerm(c.term) // a later driver may have changed the records, and no write would find that out
	}
	if err := c.commit(ctx, changed); err != nil {
		return err
	}
	c.setRegistry(next)
	return nil
}

// Add stores a module, and makes it the next version of each of some functions. If a function already has the module as
// a version, that one is activated and returned. Otherwise Add prunes the old ones among its unused versions.
//
// Rule U25: The functions of a module change their versions together.
// One write adds and activates all of them, after the module has been stored. A node replaces its whole list of
// functions at once, and takes active versions only from that list (Manager.Resolve). Different nodes switch at different
// moments, all before the registration returns.
//
// Without it: after a crash, a new procedure writes records that the old trigger of the same application can't read.
//
// Tests: TestU25VersionsAreAddedTogether, TestU25NewFunctionWaitsForTheList; in server, TestU25NoNodeMixesModules.
func (c *Catalog) Add(ctx context.Context, term *locuspb.Condition, req *locuspb.AddVersionsRequest) (stored []*locuspb.FunctionInfo, err error) {
	var pruned []*locuspb.Mutation
	numbers := make([]uint32, len(req.Versions))
	plan := func(g *registry) (changed []*locuspb.Mutation, err error) {
		pruned = nil
		for _, v := range req.Versions { // first, so that all of the room counts for the limits
			pruned = append(pruned, g.prune(v.Info, v.Unused)...)
		}
		grown := "" // a name that has got a new version
		for i, v := range req.Versions {
			var added []*locuspb.Mutation
			last := g.heads[v.Info.Name].GetLast()
			if numbers[i], added, err = g.add(v.Info, req.Inactive); err != nil {
				return nil, err
			}
			changed = append(changed, added...)
			if numbers[i] > last {
				grown = v.Info.Name
			}
		}
		if grown != "" {
			err = g.checkLimits(grown)
		}
		return append(changed, pruned...), err
	}
	err = c.withLock(ctx, term, func() error {
		if err := c.sweep(ctx); err != nil {
			return err
		}
		if c.Admit != nil {
			if err := c.Admit(ctx, req); err != nil {
				return err
			}
		}
		if _, err := plan(c.registry.clone()); err != nil {
			return err // a version would be refused, so the module is not stored
		}
		if hash := HashOf(req.Module); !c.registry.hasModule(hash) {
			c.swept = false // until a version names the module
			if err := c.storeModule(ctx, hash, req.Module); err != nil {
				return fmt.Errorf("server: storing a module: %w", err)
			}
		}
		now := uint64(c.now())
		for _, v := range req.Versions {
			v.Info.Registered = now
		}
		if err := c.change(ctx, plan); err != nil {
			return err
		}
		for i, v := range req.Versions {
			stored = append(stored, c.registry.marked(v.Info.Name, numbers[i]))
		}
		c.swept = len(pruned) == 0
		_ = c.sweep(ctx) // if it fails, the next change repeats it
		return nil
	})
	return stored, err
}

// Activate makes a version the active one of its name, and returns the one that was active before.
func (c *Catalog) Activate(ctx context.Context, term *locuspb.Condition, name string, version, instead uint32) (now *locuspb.FunctionInfo, before uint32, err error) {
	err = c.withLock(ctx, term, func() error {
		before = c.registry.heads[name].GetActive()
		err := c.change(ctx, func(g *registry) ([]*locuspb.Mutation, error) { return g.activate(name, version, instead) })
		if err == nil {
			now = c.registry.marked(name, version)
		}
		return err
	})
	return now, before, err
}

// Remove deletes a version, or with version 0 all versions of a name, and then the modules that no version names any
// more.
func (c *Catalog) Remove(ctx context.Context, term *locuspb.Condition, name string, version uint32) (removed []*locuspb.FunctionInfo, err error) {
	err = c.withLock(ctx, term, func() error {
		var modules []string
		err := c.change(ctx, func(g *registry) (changed []*locuspb.Mutation, err error) {
			removed, modules, changed, err = g.remove(name, version)
			return changed, err
		})
		if err != nil || len(modules) == 0 {
			return err
		}
		// The versions are removed, so the call has succeeded. If deleting the modules fails, the next change does it.
		c.swept = false
		_ = c.sweep(ctx)
		return nil
	})
	return removed, err
}

// sweep deletes the modules that no version names. REQUIRES: the lock, so that no module is being stored.
func (c *Catalog) sweep(ctx context.Context) error {
	if c.swept {
		return nil
	}
	chunks, err := c.records.ScanKeys(ctx, keys.PrefixSpan(kvclient.SystemLayout.Encode([]byte(PrefixModule))))
	if err != nil {
		return err
	}
	named := make(map[string]bool)
	for _, i := range c.registry.list() {
		named[i.Hash] = true
	}
	var gone []*locuspb.Mutation
	for _, r := range chunks {
		hash, _, _ := strings.Cut(strings.TrimPrefix(string(r.Key[kvclient.SystemLayout.HeaderLen():]), PrefixModule), "/")
		if !named[hash] {
			gone = append(gone, &locuspb.Mutation{Key: r.Key, Delete: true})
		}
	}
	for some := range slices.Chunk(gone, 256) {
		if err := c.commit(ctx, some); err != nil {
			return err
		}
	}
	c.swept = true
	return nil
}

func (c *Catalog) storeModule(ctx context.Context, hash string, module []byte) error {
	n := 0
	for chunk := range slices.Chunk(module, chunkLen) {
		if err := c.commit(ctx, []*locuspb.Mutation{{Key: ChunkKey(hash, n), Value: chunk}}); err != nil {
			return err
		}
		n++
	}
	return nil
}

// errNoModule says that a module has no chunks: the last version that named it has been removed.
var errNoModule = errors.New("server: the module is not in the system keyspace")

// Module reads a module. The caller checks it against its hash. Any node may call it.
func (c *Catalog) Module(ctx context.Context, hash string) ([]byte, error) {
	records, err := c.records.Scan(ctx, chunkSpan(hash))
	if err != nil {
		return nil, err
	}
	var module []byte
	for n, r := range records {
		user := string(r.Key[kvclient.SystemLayout.HeaderLen():])
		at := user[strings.LastIndexByte(user, '/')+1:]
		if i, err := strconv.Atoi(at); err != nil || i != n {
			return nil, fmt.Errorf("server: module %s has no chunk %d: %w", hash, n, errNoModule)
		}
		module = append(module, r.Value...)
	}
	if len(module) == 0 {
		return nil, errNoModule
	}
	return module, nil
}
