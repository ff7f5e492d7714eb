// Package kvclient sends a node's own requests to the cluster. Peers reaches a given store. Client finds the
// leaseholder of a key and retries; its writes carry a Session, so that they take effect once.
package kvclient
