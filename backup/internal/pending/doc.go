// Package pending brings back the work that was waiting at the moment of a restore: tasks, and messages that had not
// taken effect. It reads the key records that a backup has saved, and puts them into the restored keyspaces.
//
// Data and key records of one timestamp are a consistent cut (rule W9), so each task and message takes effect exactly
// once: either before that timestamp, or after the restore. Ranges start restored work only when its keyspace has its
// final name (rule Q7).
//
// Start with Restore. Writer and Undelivered also serve the records of jobs.
package pending
