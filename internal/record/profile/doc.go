// Package profile summarizes the structure of records: the fields of their values and the parts of their keys, with
// types, examples and bounds. Nodes make profiles of samples (function locus.describe), and clients merge them.
//
// The size of a profile is bounded whatever the records are. As JSON it can be merged with profiles of other versions.
// Counts are exact for the fields that are kept. The package does not parse records: the caller adds their fields.
//
// Start reading at Profile.
package profile
