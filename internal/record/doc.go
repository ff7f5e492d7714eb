// Package record groups the encodings of records and of batches of them, and the summary of their structure. These
// packages do no I/O, and may import internal/text and the layers below it.
package record
