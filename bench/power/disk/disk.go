package disk

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"
)

// PageSize is the unit in which data is written and lost.
const PageSize = 4096

// Names says which syncs make changes of names durable.
type Names int

const (
	ByFilesToo        Names = iota // as in journaling file systems
	InDirectoriesOnly              // the minimum that POSIX guarantees
)

// Disk is the file system. Its methods return errors as syscall.Errno; 0 means success.
type Disk struct {
	mu    sync.Mutex
	names Names
	next  uint64
	root  *Inode
	// journal has the changes of names that are not durable yet. The first of them has the number journaled.
	journal   []change
	journaled uint64
	syncs     uint64
	frozen    *Disk // copy of the state at the last Freeze
	// capacity is the size of the disk in pages. used is the number of pages of all files that programs see, synced or
	// not. A file without a name uses none.
	capacity, used int64
	failSyncs      bool
}

// DefaultCapacity of a disk, in bytes.
const DefaultCapacity = 64 << 30

// Inode is a file or a directory. Its fields are guarded by the disk's lock, except for those that never change.
type Inode struct {
	Ino uint64
	Dir bool

	seen, durable state
	dirty         map[int64]struct{} // pages that may differ between seen and durable
	mode          uint32
	mtime         time.Time
	created       uint64 // end of the journal after the change that created it
	named         uint64 // end of the journal after the last change of its name or, for a directory, of a name in it
	links         int    // number of names that programs see
}

// state is one of the two states of an inode. Pages that belong to both states are shared and never changed. Missing
// pages are zeros.
type state struct {
	pages   map[int64]*page
	size    int64
	entries map[string]*Inode // names in a directory
}

type page [PageSize]byte

// zeros is the shared page of all pages that were allocated and not written yet. It is never changed.
var zeros = new(page)

// change is a change of names: inode gets a name, or loses one, or both. Another inode that had the new name loses it.
type change struct {
	inode    *Inode
	from, to *Inode // the directories of the old and the new name; nil: there is none
	old, new string
}

// New returns an empty disk.
func New(names Names) *Disk {
	d := &Disk{names: names, capacity: DefaultCapacity / PageSize}
	d.root = d.newInode(true, 0o755)
	d.root.links = 1
	return d
}

func (d *Disk) newInode(dir bool, mode uint32) *Inode {
	d.next++
	i := &Inode{Ino: d.next, Dir: dir, mode: mode & 0o7777, mtime: time.Now(), dirty: map[int64]struct{}{}}
	i.seen.pages, i.durable.pages = map[int64]*page{}, map[int64]*page{}
	if dir {
		i.seen.entries, i.durable.entries = map[string]*Inode{}, map[string]*Inode{}
	}
	return i
}

// Root returns the root directory.
func (d *Disk) Root() *Inode { return d.root }

// Attr has the attributes that stat returns.
type Attr struct {
	Size, Blocks int64
	Mode         uint32
	Links        int
	Mtime        time.Time
}

// Attr returns the attributes of an inode.
func (d *Disk) Attr(i *Inode) Attr {
	d.mu.Lock()
	defer d.mu.Unlock()
	return Attr{Size: i.seen.size, Blocks: int64(len(i.seen.pages)) * (PageSize / 512), Mode: i.mode, Links: i.links, Mtime: i.mtime}
}

// SetMode sets the permissions. They are always durable.
func (d *Disk) SetMode(i *Inode, mode uint32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i.mode = mode & 0o7777
}

// SetMtime sets the time of change. It is always durable.
func (d *Disk) SetMtime(i *Inode, t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i.mtime = t
}

// Lookup finds a name.
func (d *Disk) Lookup(dir *Inode, name string) (*Inode, syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := dir.seen.entries[name]
	if i == nil {
		return nil, syscall.ENOENT
	}
	return i, 0
}

// Entry is a name in a directory.
type Entry struct {
	Name  string
	Inode *Inode
}

// List returns the entries of a directory in the order of their names.
func (d *Disk) List(dir *Inode) []Entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out []Entry
	for name, i := range dir.seen.entries {
		out = append(out, Entry{name, i})
	}
	slices.SortFunc(out, func(a, b Entry) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// Create creates a file or a directory.
func (d *Disk) Create(parent *Inode, name string, dir bool, mode uint32) (*Inode, syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if parent.seen.entries[name] != nil {
		return nil, syscall.EEXIST
	}
	i := d.newInode(dir, mode)
	d.change(change{inode: i, to: parent, new: name})
	i.created = i.named
	return i, 0
}

// Remove removes the name of a file or of an empty directory.
func (d *Disk) Remove(parent *Inode, name string, dir bool) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := parent.seen.entries[name]
	switch {
	case i == nil:
		return syscall.ENOENT
	case dir && !i.Dir:
		return syscall.ENOTDIR
	case !dir && i.Dir:
		return syscall.EISDIR
	case len(i.seen.entries) > 0:
		return syscall.ENOTEMPTY
	}
	d.change(change{inode: i, from: parent, old: name})
	return 0
}

// Rename moves a name, and replaces an existing one.
func (d *Disk) Rename(from *Inode, name string, to *Inode, as string) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, over := from.seen.entries[name], to.seen.entries[as]
	switch {
	case i == nil:
		return syscall.ENOENT
	case over == i:
		return 0
	case over != nil && over.Dir != i.Dir:
		return syscall.EINVAL
	case over != nil && len(over.seen.entries) > 0:
		return syscall.ENOTEMPTY
	}
	d.change(change{inode: i, from: from, old: name, to: to, new: as})
	return 0
}

// change makes a change visible to programs and appends it to the journal.
func (d *Disk) change(c change) {
	apply := func(dir *Inode, f func()) {
		if dir != nil {
			f()
			dir.mtime = time.Now()
		}
	}
	unlink := func(i *Inode) {
		i.links--
		if i.links == 0 {
			d.used -= int64(len(i.seen.pages))
		}
	}
	apply(c.to, func() {
		if over := c.to.seen.entries[c.new]; over != nil {
			unlink(over)
		}
		c.inode.links++
		c.to.seen.entries[c.new] = c.inode
	})
	apply(c.from, func() { unlink(c.inode); delete(c.from.seen.entries, c.old) })
	d.journal = append(d.journal, c)
	end := d.journaled + uint64(len(d.journal))
	for _, i := range []*Inode{c.inode, c.from, c.to} {
		if i != nil {
			i.named = end
		}
	}
}

// commit makes the journal durable up to a position.
func (d *Disk) commit(to uint64) {
	for d.journaled < to && len(d.journal) > 0 {
		c := &d.journal[0]
		if c.from != nil {
			delete(c.from.durable.entries, c.old)
		}
		if c.to != nil {
			c.to.durable.entries[c.new] = c.inode
		}
		d.journal[0] = change{}
		d.journal = d.journal[1:]
		d.journaled++
	}
}

// Read fills dst with data from an offset, and returns the number of bytes.
func (d *Disk) Read(i *Inode, dst []byte, off int64) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := max(0, min(int64(len(dst)), i.seen.size-off))
	for done := int64(0); done < n; {
		at := (off + done) % PageSize
		part := dst[done:min(n, done+PageSize-at)]
		if p := i.seen.pages[(off+done)/PageSize]; p != nil {
			copy(part, p[at:])
		} else {
			clear(part)
		}
		done += int64(len(part))
	}
	return int(n)
}

// Write writes data at an offset, and returns the number of bytes written. If the disk becomes full, that is less than
// all. If nothing could be written, the error is ENOSPC.
func (d *Disk) Write(i *Inode, data []byte, off int64) (written int, errno syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i.mtime = time.Now()
	for len(data) > 0 {
		n, at := off/PageSize, off%PageSize
		if !d.take(i, n) {
			break
		}
		done := copy(i.page(n)[at:], data)
		data = data[done:]
		off = off + int64(done)
		written = written + done
		i.seen.size = max(i.seen.size, off)
	}
	if len(data) > 0 && written == 0 {
		return 0, syscall.ENOSPC
	}
	return written, 0
}

// take reserves a page of free space for page n, unless that has one. It returns false if the disk is full.
func (d *Disk) take(i *Inode, n int64) bool {
	switch {
	case i.seen.pages[n] != nil || i.links == 0:
	case d.used >= d.capacity:
		return false
	default:
		d.used++
	}
	return true
}

// Allocate reserves space for a part of a file, as fallocate does: for all of its pages or for none. Pages that are not
// written yet read as zeros. With grow the file is extended to the end of that part.
func (d *Disk) Allocate(i *Inode, off, size int64, grow bool) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	var missing []int64
	for n := off / PageSize; n*PageSize < off+size; n++ {
		if i.seen.pages[n] == nil {
			missing = append(missing, n)
		}
	}
	if i.links > 0 && d.used+int64(len(missing)) > d.capacity {
		return syscall.ENOSPC
	}
	for _, n := range missing {
		d.take(i, n)
		i.seen.pages[n] = zeros
		i.dirty[n] = struct{}{}
	}
	if grow {
		i.seen.size = max(i.seen.size, off+size)
	}
	return 0
}

// SetCapacity sets the capacity in bytes. Existing data stays, even if it exceeds the capacity.
func (d *Disk) SetCapacity(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.capacity = bytes / PageSize
}

// FailSyncs makes all syncs fail, until it is called with false. Data that a failed sync did not write is not written
// by later syncs either, unless a program writes it again. Programs still see it. This is how Linux handles write
// errors: it marks the pages as clean and keeps them in its cache. So a program must not trust a file after a failed
// sync.
func (d *Disk) FailSyncs(fail bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failSyncs = fail
}

// Space returns the capacity and the free space, in bytes.
func (d *Disk) Space() (capacity, free int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.capacity * PageSize, max(0, d.capacity-d.used) * PageSize
}

// page returns a page that may be changed.
func (i *Inode) page(n int64) *page {
	p := i.seen.pages[n]
	if p == nil {
		p = new(page)
	} else if p == i.durable.pages[n] || p == zeros {
		p = new(*p)
	}
	i.seen.pages[n] = p
	i.dirty[n] = struct{}{}
	return p
}

// Truncate sets the size of a file.
func (d *Disk) Truncate(i *Inode, size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i.mtime = time.Now()
	if size < i.seen.size {
		for n := range i.seen.pages {
			if n*PageSize >= size {
				delete(i.seen.pages, n)
				i.dirty[n] = struct{}{}
				if i.links > 0 {
					d.used--
				}
			}
		}
		if at := size % PageSize; at != 0 && i.seen.pages[size/PageSize] != nil {
			clear(i.page(size / PageSize)[at:])
		}
	}
	i.seen.size = size
}

// Sync makes the content and size of an inode durable, and changes of names as the package comment says.
func (d *Disk) Sync(i *Inode) syscall.Errno { return d.sync(i, true) }

// Datasync makes content and size durable, and changes of names as the package comment says. It implements fdatasync
// and msync.
func (d *Disk) Datasync(i *Inode) syscall.Errno { return d.sync(i, false) }

func (d *Disk) sync(i *Inode, metadata bool) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failSyncs {
		clear(i.dirty)
		return syscall.EIO
	}
	d.syncs++
	i.sync()
	switch {
	case i.Dir, metadata && d.names == ByFilesToo:
		d.commit(i.named)
	case d.names == ByFilesToo:
		d.commit(i.created)
	}
	return 0
}

func (i *Inode) sync() {
	for n := range i.dirty {
		if p := i.seen.pages[n]; p != nil {
			i.durable.pages[n] = p
		} else {
			delete(i.durable.pages, n)
		}
	}
	clear(i.dirty)
	i.durable.size = i.seen.size
}

// walk visits all inodes that programs see, in a fixed order.
func walk(i *Inode, f func(*Inode)) {
	f(i)
	for _, name := range slices.Sorted(maps.Keys(i.seen.entries)) {
		walk(i.seen.entries[name], f)
	}
}
