// Package share divides a limit of a node or a cluster between its users, so that none of them can exhaust it.
//
// A Limit decides from numbers that its caller has, such as counts of records. A Pool also keeps those numbers, for
// limits in memory. Both report a Usage, which `locus status` and the metrics show when the limit is nearly reached.
package share

import (
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
)

// Class says how much of a limit a claimant can reach.
type Class uint8

// The classes of claimants.
const (
	User   Class = iota // leaves a sixteenth of the limit to the other classes
	Admin               // an administrator of a cluster with permissions; leaves a thirty-second
	System              // the cluster itself, or a backup; can use everything
)

// anonymous begins the owners that are no users.
const anonymous = "@"

// Claimant is whoever asks for a part of a limit.
type Claimant struct {
	// Owner is the name of a user or, in a cluster without permissions, a result of Anonymous.
	Owner string
	Class Class
}

// Cluster is the claimant of what the nodes do by themselves.
var Cluster = Claimant{Class: System}

// Anonymous returns the owner for the name of a certificate or a host, in a cluster without permissions.
func Anonymous(name string) string { return anonymous + name }

// IsUser reports whether an owner is a user. Other owners count for limits, but give nobody an exclusive right.
func IsUser(owner string) bool { return owner != "" && !strings.HasPrefix(owner, anonymous) }

// sentFor begins the owner of a message that a read-write function has sent for a user.
const sentFor = anonymous + "for:"

// SentFor returns the owner of a message that a read-write function sends. It has none of the owner's rights.
func SentFor(owner string) string {
	if user := UserBehind(owner); user != "" {
		return sentFor + user
	}
	return ""
}

// UserBehind returns the user whose data the work of an owner can have, or "".
func UserBehind(owner string) string {
	if user, sent := strings.CutPrefix(owner, sentFor); sent || IsUser(owner) {
		return user
	}
	return ""
}

// ForBackup returns the claimant of a request that says it belongs to a backup. Only a caller who may do everything
// is believed.
func (c Claimant) ForBackup() Claimant {
	if c.Class == Admin || !IsUser(c.Owner) {
		c.Class = System
	}
	return c
}

// Limit is a quantity that all users share.
type Limit struct {
	Name string // a plural noun, such as "holds"; it is also the label of a metric
	Max  int64
	// Cure tells a refused user how to free some, such as "end some with locus activity end". It may be empty.
	Cure string
	// RetryAfter is set for a limit that frees itself within moments. Its refusal is an *api.OverloadedError, after which
	// clients repeat the request, instead of an *api.LimitError.
	RetryAfter time.Duration
}

// ratio is how many times the free room an owner may hold.
const ratio = 3

// Each returns the Max of a limit of which one user can have n.
func Each(n int64) int64 {
	l := Limit{Max: max(0, n)*64/45 + ratio} // the inverse of 15/16 times 3/4, and more than their rounding
	for l.Max > 0 && l.most(0, User) > n {
		l.Max--
	}
	return l.Max
}

// Check returns nil if a claimant may take n more, when all owners have total and the claimant's owner has own.
//
// Rule U24: No owner exhausts a shared limit.
// An owner gets more only while it then holds at most three times the room that remains for its class. One user
// therefore gets 70% of a limit at most, and the next user three quarters of the rest. This is the dynamic threshold of
// Choudhury and Hahne (1998), which needs no list of the users. An owner that has nothing gets whatever fits.
//
// Without it: a watch in a crash loop takes every hold, and no backup of the cluster succeeds.
//
// Tests: TestU24….
func (l Limit) Check(total, own, n int64, by Claimant) error {
	most := l.most(total-own, by.Class)
	if own+n <= most || own == 0 && total+n <= l.ceiling(by.Class) {
		return nil
	}
	what := l.Name
	if by.Class != System && by.Owner != "" {
		what = fmt.Sprintf("%s of %s", l.Name, api.Text(by.Owner))
	}
	advice := fmt.Sprintf("all users share %d, and the others have %d", l.Max, total-own)
	if l.Cure != "" {
		advice += "; " + l.Cure
	}
	if l.RetryAfter > 0 {
		reason := fmt.Sprintf("the limit of %d %s is reached (%s)", most, what, advice)
		return &api.OverloadedError{What: "the limit of " + what, Reason: reason, RetryAfter: l.RetryAfter}
	}
	return &api.LimitError{What: "the number of " + what, Limit: most, Got: own + n, Advice: advice}
}

// ceiling is the total up to which a class is admitted.
func (l Limit) ceiling(c Class) int64 {
	switch c {
	case User:
		return l.Max - l.Max/16
	case Admin:
		return l.Max - l.Max/32
	}
	return l.Max
}

// most is what an owner can hold while the other owners have others.
func (l Limit) most(others int64, c Class) int64 {
	room := max(0, l.ceiling(c)-others)
	if c == System {
		return room
	}
	return room - room/(ratio+1)
}

// Usage describes a limit of which all owners have total, and the owner with the most has topUsed.
func (l Limit) Usage(total int64, top string, topUsed int64) Usage {
	return Usage{Name: l.Name, Used: total, Max: l.ceiling(User), Top: top, TopUsed: topUsed, TopMax: l.most(total-topUsed, User)}
}

// Usage is how much of a limit is in use. A limit without owners has only Name, Used and Max.
type Usage struct {
	Name      string
	Object    string // what has the limit, such as a keyspace with a quota; empty for a limit that exists once
	Used, Max int64  // Max is what users can have together
	// Top is the owner that uses the most. It has TopUsed, and can have TopMax at present.
	Top             string
	TopUsed, TopMax int64
}

// HeldBytes is the Name of the limit on a range's tasks and messages. It is reported only while the range refuses some.
const HeldBytes = "bytes of tasks and messages"

// Backlog is the Name under which a node reports that it is far behind with the tasks of a procedure. That is no limit,
// so Max equals Used.
const Backlog = "waiting tasks"

// ReservedBytes is the Name of the limit on an app's reserved partition. It is reported from half of it.
const ReservedBytes = "bytes of a reserved partition"

// UnreadBytes is the Name of a store's budget for the changes that triggers, window jobs, sinks and continuous backups
// have not read.
const UnreadBytes = "bytes of unread changes"

// Mappings is the Name of Linux's limit on the memory mappings of a node's process. It includes the name of the setting,
// because logs, alerts and earlier clients show nothing else.
const Mappings = "memory mappings (vm.max_map_count)"

// Memory is the Name of a node's memory budget. It is reported only while the node's process exceeds it.
const Memory = "bytes of memory"

// NearlyFull is the Fullness from which a limit is reported.
const NearlyFull = 0.8

// Fullness is how close the limit is to refusing somebody. It is 1 or more when the limit does.
func (u Usage) Fullness() float64 {
	f := float64(u.Used) / float64(max(1, u.Max))
	if u.TopUsed > 0 {
		f = max(f, float64(u.TopUsed)/float64(max(1, u.TopMax)))
	}
	return f
}

// Reported says whether the limit is close enough to be reported. For unread changes that is early, because they are
// lost at the limit.
func (u Usage) Reported() bool {
	switch u.Name {
	case ReservedBytes:
		return u.Used >= u.Max/2
	case UnreadBytes:
		return u.Used >= u.Max/4
	}
	return u.Fullness() >= NearlyFull
}
