package dbfile

import (
	"path/filepath"

	"golang.org/x/sys/unix"
)

// mountedAlone reports whether the file itself is a mount point, as with "docker run -v
// app.db:/data/app.db". Applications outside the container then use a different -wal. It returns false on
// kernels that do not report mount IDs.
func mountedAlone(path string) bool {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return false
	}
	var file, dir unix.Statx_t
	for at, into := range map[string]*unix.Statx_t{path: &file, filepath.Dir(path): &dir} {
		if unix.Statx(unix.AT_FDCWD, at, 0, unix.STATX_MNT_ID, into) != nil || into.Mask&unix.STATX_MNT_ID == 0 {
			return false
		}
	}
	return file.Mnt_id != dir.Mnt_id
}

// warnMounted logs a warning if the database file itself is a bind mount, as with "docker run -v
// ./app.db:/data/app.db". Applications outside the container then use a different WAL, which lsnode cannot see.
func (d *Database) warnMounted() {
	if mountedAlone(d.Path) {
		d.Logger.Warn("only the database file is mounted, not its directory; commits from outside this container go to a -wal "+
			"that lsnode cannot see and are neither replicated nor archived; mount the directory", "database", d.Name, "path",
			d.Path)
	}
}
