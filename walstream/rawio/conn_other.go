//go:build !linux || race

package rawio

import "net"

// Wrap returns c unchanged in this build. Raw system calls are used only on Linux and only without the race
// detector. They bypass package syscall, which tells the detector that a write happens before the read that
// receives its data.
func Wrap(c net.Conn) net.Conn { return c }
