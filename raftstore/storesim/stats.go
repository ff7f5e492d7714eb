package storesim

import (
	"fmt"
	"reflect"
	"strings"
)

// Stats counts the events of a run. A field with the tag `must:"happen"` that is still 0 after RequiredSeeds seeds
// means that the simulation no longer tests what it is meant to.
type Stats struct {
	Operations        uint64 `must:"happen"`
	Elections         uint64 `must:"happen"`
	Splits            uint64 `must:"happen"`
	Merges            uint64 `must:"happen"`
	CanceledMerges    uint64 `must:"happen"`
	MergesBySnapshot  uint64 `must:"happen"` // frozen replicas that a snapshot of their left neighbour replaced
	Leftovers         uint64 `must:"happen"` // replicas of merged ranges that were removed by the epoch proof
	Snapshots         uint64 `must:"happen"`
	ReplicaChanges    uint64 `must:"happen"`
	Transfers         uint64 `must:"happen"`
	LeftBehind        uint64 `must:"happen"` // followers on absent stores without which a range quiesced
	LeaseTicksKept    uint64 `must:"happen"` // for recurring reads
	ClosedForReaders  uint64 `must:"happen"` // timestamps, for recurring stale reads
	Crashes           uint64
	LostBytes         uint64 `must:"happen"` // crashes that lost bytes
	TornWrites        uint64 `must:"happen"` // crashes between a write to the log and its sync
	Restarts          uint64
	Undone            uint64 `must:"happen"` // apply sequences that recovery undid
	Checkpoints       uint64 `must:"happen"`
	Erasures          uint64 `must:"happen"`
	LeaseReads        uint64 `must:"happen"`
	ValidatedReads    uint64 `must:"happen"` // of several ranges (relay.go)
	CachedScans       uint64 `must:"happen"` // blocks that were read from the scan cache
	EndedBlocks       uint64 `must:"happen"` // blocks of the scan cache that a write invalidated
	Remembered        uint64 `must:"happen"` // results of functions that later runs used
	PassedGaps        uint64 `must:"happen"` // spans of deleted records that readers skipped
	DividedGaps       uint64 `must:"happen"` // such spans that a put divided
	Unknown           uint64 `must:"happen"` // operations with unknown outcome
	Partitions        uint64 `must:"happen"`
	Lags              uint64 `must:"happen"`
	Pauses            uint64 `must:"happen"`
	Suspensions       uint64 `must:"happen"` // of a machine with its clocks
	ClockJumps        uint64 `must:"happen"` // by an hour
	LeadsGivenUp      uint64 `must:"happen"` // stores that had led ranges and led none when such a jump ended
	DiskErrors        uint64 `must:"happen"` // stores that stopped for EIO or ENOSPC
	SlowDisks         uint64 `must:"happen"`
	BitFlips          uint64 `must:"happen"` // in segments of the log
	Damaged           uint64 `must:"happen"` // of these, found and reported
	SnapshotFlips     uint64 `must:"happen"` // in the files of received snapshots
	DamagedSnapshots  uint64 `must:"happen"` // of these, found and reported
	HeldBeyond        uint64 `must:"happen"` // confirmations of a held timestamp that is older than the retention window
	Replaced          uint64 `must:"happen"` // stores whose disk was lost
	ToldReplaced      uint64 `must:"happen"` // writes that reported a replaced record
	ExtraWritten      uint64 `must:"happen"` // extra mutations of writes that were applied
	ExtraSkipped      uint64 `must:"happen"` // and those that were not
	WatchedExpiries   uint64 `must:"happen"` // expiry events that were due to watchers
	Swept             uint64 `must:"happen"` // expired records that replicas have deleted
	Visitors          uint64 `must:"happen"` // short-lived clients (visitors.go)
	Repeated          uint64 `must:"happen"` // commands that a restarted client repeated, and that got their first result
	Bundles           uint64 `must:"happen"` // bundles of outcomes that replicas have written (crowds.go)
	Jobs              uint64 `must:"happen"` // jobs that add 1 to every tally (jobs.go)
	JobSteps          uint64 `must:"happen"`
	JobSkips          uint64 `must:"happen"` // keys that jobs skipped because the function failed
	Posts             uint64 `must:"happen"`
	Transactions      uint64 `must:"happen"` // that were acknowledged (tellers.go)
	Conflicts         uint64 `must:"happen"`
	RepeatedAttempts  uint64 `must:"happen"` // of transactions that had to take their locks again
	LockWaits         uint64 `must:"happen"`
	CohortWaits       uint64 `must:"happen"` // of ranges for the entries of other ranges
	Rides             uint64 `must:"happen"` // unlocks that waited for another entry
	Reservations      uint64 `must:"happen"`
	ReservationWaits  uint64 `must:"happen"`
	LostReservations  uint64 `must:"happen"`
	ProposedReads     uint64 `must:"happen"` // gets that found a write which was not applied yet (reservations.go)
	ConfirmedReads    uint64 `must:"happen"`
	Adds              uint64 `must:"happen"`
	Views             uint64 `must:"happen"`
	CoveredByStores   uint64 `must:"happen"` // fresh timestamps that needed no leaseholder
	ValidAhead        uint64 `must:"happen"` // gets that were valid beyond their range's last entry
	Procedures        uint64 `must:"happen"`
	ProceduresAtHome  uint64 `must:"happen"`
	ProceduresLeft    uint64 `must:"happen"`
	AbandonedLocks    uint64 `must:"happen"` // locks that ended because their coordinator was gone
	WatchedChanges    uint64 `must:"happen"` // changes that watchers got, and that were compared with the versions (watchers.go)
	WatchResumes      uint64 `must:"happen"` // of these watchers, at a saved position
	WatchesElsewhere  uint64 `must:"happen"` // pages from another replica, because the first was too young
	WatchesTooOld     uint64 // watchers that ended because no replica had their position any more
	WatchesCaughtUp   uint64 `must:"happen"` // watchers that got all changes after the faults
	TriggeredChanges  uint64 `must:"happen"` // changes that a trigger has handled (standing.go)
	FollowedGaps      uint64 // times that a trigger or a window job went on without changes that no replica had any more
	ScheduledRuns     uint64 `must:"happen"`
	WindowResults     uint64 `must:"happen"`
	WindowCorrections uint64 `must:"happen"` // of these, those that replaced another
	EqualReplicas     uint64 `must:"happen"` // replicas that were told that a check has found them equal (checks.go)
	LostKeys          uint64 `must:"happen"` // keys that a store lost without an error (lostkeys.go)
	LongestLogs       uint64 `must:"happen"` // leaseholders that died while a damaged replica had the longest log of the others
	RepairsInPlace    uint64 `must:"happen"` // damaged replicas that were created anew on their stores
	RepairsElsewhere  uint64 `must:"happen"`
	QuietEnds         uint64 `must:"happen"` // runs with two hours without faults at the end (run.quietHours)
}

// RequiredSeeds is the number of seeds in which everything must have happened at least once.
const RequiredSeeds = 100

// Add adds the counters of o.
func (s *Stats) Add(o Stats) {
	to, from := reflect.ValueOf(s).Elem(), reflect.ValueOf(o)
	for i := range to.NumField() {
		to.Field(i).SetUint(to.Field(i).Uint() + from.Field(i).Uint())
	}
}

// Missing names what must happen and has not.
func (s *Stats) Missing() []string {
	var names []string
	v := reflect.ValueOf(*s)
	for i := range v.NumField() {
		f := v.Type().Field(i)
		if v.Field(i).Uint() == 0 && f.Tag.Get("must") != "" {
			names = append(names, words(f.Name))
		}
	}
	return names
}

// String lists the counters with their names.
func (s Stats) String() string {
	var parts []string
	v := reflect.ValueOf(s)
	for i := range v.NumField() {
		parts = append(parts, fmt.Sprintf("%s %d", words(v.Type().Field(i).Name), v.Field(i).Uint()))
	}
	return strings.Join(parts, ", ")
}

// words turns a field's name into lower-case words.
func words(name string) string {
	var b strings.Builder
	for i, c := range name {
		if c >= 'A' && c <= 'Z' {
			if i > 0 {
				b.WriteByte(' ')
			}
			c += 'a' - 'A'
		}
		b.WriteRune(c)
	}
	return b.String()
}
