// Package peers groups the packages by which a node sends requests to other nodes, and notices that they are silent.
package peers
