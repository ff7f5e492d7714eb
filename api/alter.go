package api

// The names of what an AlterKeyspaceRequest changes.
const (
	AlterReplicas    = "replicas"
	AlterZones       = "zones"
	AlterLeaseZone   = "lease_zone"
	AlterRegions     = "regions"
	AlterLeaseRegion = "lease_region"
	AlterStrict      = "strict"
	AlterMerge       = "merge"
	AlterQuota       = "quota"
	AlterProtected   = "protected"
	AlterAudited     = "audited"
	// A client pauses the distributed locks of a keyspace while it copies them to the keyspace that replaces it.
	AlterPauseLocks  = "pause_locks"
	AlterResumeLocks = "resume_locks"
)

// MergePolicy says which small, idle ranges of a keyspace merge automatically. A keyspace whose record has the zero
// value was created before its cluster could merge ranges, and is treated as MergeOff.
type MergePolicy uint32

// The merge policies.
const (
	MergeOff MergePolicy = 1 // none
	MergeOn  MergePolicy = 2 // those whose boundary was not requested by a user
	MergeAll MergePolicy = 3 // all
)
