// Package testflag configures test binaries: how many tests run in parallel, whether the long tests run, and which programs
// and ports they use.
package testflag

import (
	"flag"
	"strconv"
)

// Parallel sets how many parallel tests of a package run at a time, unless the flag -parallel is given. The flag's
// default, the number of cores, is too low for tests that wait for clusters. Call Parallel from TestMain.
func Parallel(tests int) {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		_ = flag.Set("test.parallel", strconv.Itoa(tests)) // the flag is there in every test binary
	}
}
