// Package heartbeat connects a node with the placement driver. Reporter sends the node's heartbeats and acts on the
// responses. Finder locates the driver. DriverHost runs the driver, and answers heartbeats, while this node is the
// leaseholder of the system range. CallDriver takes other requests to the driver. All placement decisions are made in
// package placement.
package heartbeat
