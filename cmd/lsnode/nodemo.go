//go:build !linux || !cgo

package main

import "github.com/lsnode/lsnode/cmd/lsnode/internal/cli"

// demoCommands returns no demo, because a client-only build cannot run nodes.
func demoCommands() cli.Demo { return cli.Demo{} }
