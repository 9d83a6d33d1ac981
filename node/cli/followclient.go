//go:build !linux || !cgo

package cli

// follow returns a usage error, because updating a live replica relies on SQLite's Linux file locks.
func (c *restoreCmd) follow(*app) error {
	return usagef("--follow works on Linux only: restore again and again instead, with --force")
}
