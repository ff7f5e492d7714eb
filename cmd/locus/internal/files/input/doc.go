// Package input returns the text of a file in UTF-8, whatever its compression and encoding are.
//
//	file ───────┐
//	            ├── decompress ── decode ── check ── File.Head, File.Preview, File.Text
//	a stream ───┘
//
// A File can be read several times: first by Preview, for what must be known before the import, and finally by Text. An
// input that can't be read twice (standard input, a pipe) is kept in a temporary file, but only if there is a preview.
// So a stream without an end can be read by Text alone. A file that is not text is read by Whole.
//
// Guarantees: the text is valid UTF-8, or the reading ends with an EncodingError; no character is replaced. An encoding
// is never guessed: UTF-16 is recognised if nothing else is possible, and every other encoding than UTF-8 must be named
// by the user. Memory use does not depend on the size of the file. With Options.BSON the file is only decompressed, and
// so is a text that declares its own encoding (Options.Declares).
//
// Start reading at File, then form.
package input
