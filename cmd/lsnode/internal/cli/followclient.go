//go:build !linux || !cgo

package cli

// follow returns a usage error, because a client-only build cannot update a replica that is in use. That needs
// SQLite and its Linux file locks.
func (c *restoreCmd) follow(*app) error {
	return usagef("--follow requires Linux; repeat the restore with --force instead")
}
