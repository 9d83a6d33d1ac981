//go:build !linux

package proxy

import "net"

// skipTimeWait does nothing, because only Linux can close a connection in order without TIME_WAIT.
func skipTimeWait(net.Conn) {}
