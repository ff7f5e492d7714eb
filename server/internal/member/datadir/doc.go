// Package datadir manages a node's data directory. Dir locks it, names its files and records its format. Disk watches
// the free space, and Admission rejects new data for ranges that have a replica on a nearly full disk.
package datadir
