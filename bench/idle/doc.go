// Package idle measures the resources that an idle cluster uses: three processes of Locus, keyspaces with many ranges
// that are neither read nor written, and jobs that have nothing to do. It is the library behind "locus bench idle".
//
//	start three nodes ─▶ make the keyspace ─▶ all replicated ─▶ CPU no longer falls ─▶ measure ─▶ profile, if asked
//
// CPU is the user and system time of the processes, as counted by the kernel. Memory is their anonymous resident memory
// (RssAnon). Neither includes other programs, but on a busy machine the same work takes more CPU time, so the report
// has the load average. No process and no file stays behind, except for requested profiles.
//
// Start with Run.
package idle
