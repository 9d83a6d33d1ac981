package dbfile

import (
	"path/filepath"

	"golang.org/x/sys/unix"
)

// mountedAlone tells whether a file is mounted by itself, as by docker run -v app.db:/data/app.db.
// Applications outside have another -wal beside it then. An old kernel doesn't say.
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

// warnMounted says so.
func (d *Database) warnMounted() {
	if mountedAlone(d.Path) {
		d.Logger.Warn("only the database's file is mounted here, not its directory: what applications outside this container commit goes to a -wal "+
			"that lsnode does not see, and is neither replicated nor archived: mount the directory", "database", d.Name, "path",
			d.Path)
	}
}
