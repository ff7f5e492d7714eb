package main

import "github.com/locuskv/locus/cmd/locus/internal/commands"

// release is the version of a released binary; the build sets it with -ldflags "-X main.release=1.2.3".
var release = ""

func main() { commands.Main(release) }
