// Package structures groups the data structures that are built from keys and transactions, such as tables, queues and
// locks. Clients, nodes and guests run the same code, so it does no I/O and does not import api.
package structures
