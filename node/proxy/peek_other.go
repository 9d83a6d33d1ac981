//go:build !unix

package proxy

// wouldBlock cannot inspect a socket on this system, so connections are not reused.
func wouldBlock(uintptr) bool { return false }
