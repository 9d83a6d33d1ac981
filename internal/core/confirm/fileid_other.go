//go:build !unix

package confirm

// FileID returns "", because no node runs on this system.
func FileID(string) string { return "" }
