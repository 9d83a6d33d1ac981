//go:build !linux || race

package rawio

import "net"

// Wrap returns c. Raw system calls are used only on Linux, and not with the race detector, which relies on
// package syscall to see that a write happens before the read that receives it.
func Wrap(c net.Conn) net.Conn { return c }
