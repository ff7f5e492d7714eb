// Package build groups the packages that create projects of functions and compile them to WebAssembly.
package build
