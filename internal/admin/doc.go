// Package admin groups the work that commands, frontends and libraries do through a client, with its user's rights,
// such as managing tables and judging a cluster's health. These packages do not import server.
package admin
