//go:build !linux || !cgo

package cli

// follow returns a usage error, because updating a live replica relies on SQLite's Linux file locks.
func (c *restoreCmd) follow(*app) error {
	return usagef("--follow requires Linux; repeat the restore with --force instead")
}
