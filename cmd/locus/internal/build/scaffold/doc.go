// Package scaffold creates projects for WebAssembly functions ("locus fn new"). A project contains its SDK, and its
// module can be registered without changes. Only the "npm install" of a TypeScript project needs a network.
//
// The files in templates are copied, with NAME replaced by the function's name. The SDKs are the sources that this
// binary was built with (udf.GuestSources).
//
// The SDK is copied so that a function still builds years later, offline, against its ABI.
package scaffold
