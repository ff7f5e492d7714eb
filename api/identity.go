package api

// ClientClusterKey is the gRPC metadata key under which a client sends its cluster's id with every call, once it knows
// the id. A node of another cluster refuses the call. Without this check a client could reach the wrong cluster
// unnoticed: an address may be reused after its node is gone, and ids of ranges, stores and keyspaces are the same in
// all clusters.
const ClientClusterKey = "locus-client-of"

// AuthorizationKey is the gRPC metadata key under which a client sends its token, after BearerPrefix.
const (
	AuthorizationKey = "authorization"
	BearerPrefix     = "Bearer "
)
