//go:build !linux

package rawio

import "net"

// Wrap returns c unchanged, because raw system calls are used only on Linux.
func Wrap(c net.Conn) net.Conn { return c }
