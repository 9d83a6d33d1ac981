//go:build !linux || race

package rawio

import "net"

// Wrap returns c unchanged in this build. Raw system calls are used only on Linux, and only without the race
// detector. The detector relies on package syscall to learn that a socket write happens before the matching
// read. Raw calls bypass that mechanism, so the detector would report false races.
func Wrap(c net.Conn) net.Conn { return c }
