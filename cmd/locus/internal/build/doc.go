// Package build groups the packages that create function projects and compile them to WebAssembly.
package build
