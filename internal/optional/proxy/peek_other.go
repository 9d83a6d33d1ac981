//go:build !unix

package proxy

// On Unix, wouldBlock peeks at a socket to confirm that an idle connection is still open and has no unread
// data. This system cannot peek, so wouldBlock always returns false. As a result, the proxy never reuses idle
// connections from the idleConns pool.
func wouldBlock(uintptr) bool { return false }
