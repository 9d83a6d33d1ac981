//go:build !linux

package fileaccess

import "os"

// CanGiveAway reports whether this process is root.
func CanGiveAway() bool { return os.Geteuid() == 0 }
