package api

// The names of what an AlterKeyspaceRequest changes.
const (
	AlterReplicas  = "replicas"
	AlterZones     = "zones"
	AlterLeaseZone = "lease_zone"
)
