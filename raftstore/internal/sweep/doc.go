// Package sweep decides when the expired records of a range are deleted. It does no I/O and reads no clock.
//
// The leaseholder of a range has an Index, which lists the keys that expire next. Writes keep it current, so listed
// records are deleted when they expire, without a scan. Records are unlisted if they were written under an earlier
// lease, or if the store's Budget had no room for them. Only a scan of the range finds those. It deletes the expired
// ones and lists the others.
//
// A range is scanned only if an unlisted record may have expired, and one of these justifies the cost:
//
//   - a quarter of the bytes that the last scan left have expired;
//   - records with an expiry that amount to a quarter of the range were written since the last scan;
//   - the record has waited for one second per KiB of the range, or for a day.
//
// The inputs of this decision are in the range's replicated state (entry.Expiries), so they survive restarts, lease
// changes, splits and snapshots. A range from before cluster version 7 is scanned once to get them.
//
// A Scheduler bounds how many ranges of a store are swept at a time. The locks of Index and Scheduler are never nested.
package sweep
