// Package protocol groups the rules that clients, nodes and the simulation must apply alike to the messages of package
// api. These packages do not import package client, and only packages frames and tunnel do I/O.
package protocol
