// Command lsnode replicates ordinary SQLite files between hosts.
//
// Run "lsnode --help" for usage. The commands are defined in package cmd/lsnode/internal/cli.
package main

import (
	"os"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/cli"
)

// release, if set, is the version that the binary reports. It overrides the version in Go's build
// information. The linker sets it: -ldflags '-X main.release=v1.2.3'.
var release string

func main() {
	os.Exit(cli.Main(cli.Program{Release: release, Demo: demoCommands()}))
}
