// Package admin groups the work that commands, frontends and libraries do through a client, such as managing tables and
// judging a cluster's health. That work has only the rights of the client's user. These packages do not import server.
package admin
