//go:build !linux || !cgo

package cli

// follow says that this program can't: a live copy takes SQLite's locks as they are on Linux.
func (c *restoreCmd) follow(*app) error {
	return usagef("--follow works on Linux only: restore again and again instead, with --force")
}
