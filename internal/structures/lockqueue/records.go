package lockqueue

import (
	"bytes"
	"encoding/json"
	"net/url"
	"strings"
)

// KeyPrefix begins the keys of all locks.
const KeyPrefix = "lock/"

// The last segments of the keys of a lock.
const (
	queueSegment  = "queue"
	holderSegment = "holder"
)

// Prefix returns the prefix of the keys of one lock.
func Prefix(name string) string { return KeyPrefix + url.PathEscape(name) + "/" }

// QueueKey returns the key of a lock's Queue.
func QueueKey(name string) []byte { return []byte(Prefix(name) + queueSegment) }

// HolderKey returns the key of a lock's Holder.
func HolderKey(name string) []byte { return []byte(Prefix(name) + holderSegment) }

// NameOf returns the name of the lock that a key belongs to. REQUIRES: IsKey.
func NameOf(key []byte) string {
	name, _ := split(key)
	return name
}

// IsKey reports whether a key has the form of a lock's keys. Other programs may use such keys too; see IsRecord.
func IsKey(key []byte) bool {
	_, segment := split(key)
	return segment == queueSegment || segment == holderSegment
}

// IsRecord reports whether a record was written by the function: its key and its value both have exactly that form.
func IsRecord(key, value []byte) bool {
	switch _, segment := split(key); segment {
	case queueSegment:
		q, err := Decode(value)
		return err == nil && bytes.Equal(value, q.Encode())
	case holderSegment:
		var h Holder
		if json.Unmarshal(value, &h) != nil {
			return false
		}
		again, err := json.Marshal(h)
		return err == nil && bytes.Equal(value, again)
	}
	return false
}

// split returns the name in a key that begins with Prefix(name), and the rest. Both are empty for any other key.
func split(key []byte) (name, rest string) {
	if !bytes.HasPrefix(key, []byte(KeyPrefix)) {
		return "", ""
	}
	escaped, rest, _ := strings.Cut(string(key[len(KeyPrefix):]), "/")
	if name, err := url.PathUnescape(escaped); err == nil && url.PathEscape(name) == escaped {
		return name, rest
	}
	return "", ""
}
