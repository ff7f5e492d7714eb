//go:build integration

package compat

import "testing"

// TestOtherPlatforms type-checks the binary and all its dependencies for the platforms on which CI does not run.
func TestOtherPlatforms(t *testing.T) {
	for _, p := range []platform{{"darwin", "arm64"}, {"linux", "arm64"}} {
		t.Run(p.os+"-"+p.arch, func(t *testing.T) {
			r := newTree(t, p)
			r.bodies = true
			r.add(root, "./cmd/locus")
			if r.check(module+"/cmd/locus").Scope().Lookup("main") == nil {
				t.Error("the binary has no function main")
			}
		})
	}
}
