// Package child starts and ends child processes: nodes, and the stores that benchmarks compare them with.
//
// What it guarantees:
//
//   - On Linux the kernel kills a child when this process dies, however it dies, unless Spec.Outlives is set. On other
//     systems a child runs until Kill is called.
//   - Children have a session of their own. So a terminal sends Ctrl-C and hang-up to this process only, which then
//     ends its children in its own order.
//   - A server reports that it serves by one JSON value on its standard output. Its standard error goes to a log file,
//     whose last line is part of the errors about the server.
//
// It never restarts a child, and knows nothing of what runs in it.
//
// Start reading at Spec.
package child
