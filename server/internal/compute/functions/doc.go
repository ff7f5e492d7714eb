// Package functions stores, compiles and runs the functions of a node.
//
// Catalog keeps the registered versions in the system keyspace. Manager resolves a name to a Function, caches
// compiled modules, and records usage and logs. Its Lease bounds how long the node trusts the active versions that it
// knows. NewEvaluator connects a Manager to the store, and Reducer connects it to the gateway.
//
// Lock order: Catalog.lock, which is held during a whole change, comes before Catalog.mu. Manager.mu comes before the
// locks of a WebAssembly function that is being closed.
package functions
