// Package protocol groups the rules that clients, nodes and the simulation must apply alike to the messages of package
// api. They do not import client, and only tunnel does I/O.
package protocol
