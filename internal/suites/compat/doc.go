// Package compat has the tests that compare the Go API with that of the newest release, and that check the sources for
// other platforms. They type-check source files and compile nothing, which takes seconds instead of minutes. The package
// is a module of its own, because it depends on apidiff.
//
//	go -C internal/suites/compat test -tags integration
package compat
