//go:build !unix

package proxy

// wouldBlock always returns false, because it cannot inspect a socket on this system. An idle connection is
// reused only if wouldBlock confirms that it is still open and has no unread data. On this system, idleConns
// therefore reuses none.
func wouldBlock(uintptr) bool { return false }
