// Package clustermap is a node's copy of the cluster map: which ranges exist and which store leads each of them,
// which nodes, keyspaces and functions there are. It is fed by the placement driver's answers to heartbeats, by the
// replicas on this node, and by the routes that errors carry.
//
// The map is a cache of hints. Descriptors are ordered by their epochs and leaseholders by their terms, so an older
// update never replaces a newer one, in whatever order they arrive. If a route is wrong all the same, the range that
// the request reaches refuses it. Where two descriptors overlap, because a split is known from one side only, the one
// with the higher bounds epoch wins the overlap. A part of the key space that no known descriptor covers is a hole.
// Tile reports it as one, and no caller may treat a hole as an empty range.
//
// Readers never block: they read an immutable snapshot. A change of one route or keyspace copies only one path of
// a B-tree.
//
// Start reading with Map in map.go.
package clustermap
