// Package member groups the packages for a node's life as a member of a cluster: its directory and memory, founding,
// heartbeats, draining and recovery.
package member
