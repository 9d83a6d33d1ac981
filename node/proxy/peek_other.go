//go:build !unix

package proxy

// wouldBlock always returns false, because it cannot inspect a socket on this system. The idleConns pool
// therefore never reuses a connection.
func wouldBlock(uintptr) bool { return false }
