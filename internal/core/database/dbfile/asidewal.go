package dbfile

import (
	"context"
	"os"
	"syscall"
)

// asideWAL keeps a WAL under a second name when it must leave its path, because it may hold the only copy of some commits.
type asideWAL struct {
	d         *Database
	temporary string // the name from [asideWAL.link], which close removes
	retained  bool   // the WAL has a permanent second name, from [asideWAL.retain]
}

// removeStray takes a stray WAL away from the database file. If the WAL may have commits that the log lacks, it
// is only renamed. They cannot be quarantined, because they are readable only together with the previous file.
func (a *asideWAL) removeStray(ctx context.Context) error {
	d := a.d
	d.Logger.Warn("removing the previous file's WAL from the new file", "database", d.Name, "path", d.Path)
	// Only lsnode has written the WAL of a replica.
	if replica, _ := d.replica.Previous(); replica.IsZero() && !d.inspect.walLogged(ctx) {
		aside := d.newAsidePath() + "-wal"
		if err := os.Rename(d.File.Wal().Name(), aside); err != nil {
			return ignore(err, os.ErrNotExist)
		}
		a.report(aside)
	}
	return d.File.RemoveWAL()
}

func (a *asideWAL) report(path string) {
	a.d.Logger.Error("the previous file's WAL may have commits that the cluster does not have; "+
		"to read them, give that file the same name without -wal", "database", a.d.Name, "wal", path)
}

// link gives the WAL a second name if a writable database file was renamed. The WAL must leave its path before
// its commits are quarantined, which can fail, and a link needs no free space. The WAL of a deleted file is unreadable.
func (a *asideWAL) link() {
	d := a.d
	if a.temporary != "" || a.retained || d.File.OwnsWALPath() || !d.replica.Record().Open {
		return
	}
	var file syscall.Stat_t
	if syscall.Fstat(int(d.File.Main().Fd()), &file) != nil || file.Nlink == 0 {
		return
	}
	wal, link := d.File.Wal(), d.newAsidePath()+"-wal"
	open, _ := wal.Stat()
	if named, err := os.Stat(wal.Name()); err == nil && os.SameFile(open, named) && os.Link(wal.Name(), link) == nil {
		a.temporary = link
	}
}

// retain makes the name from [asideWAL.link] permanent and returns it. It returns "" if there is no such name.
func (a *asideWAL) retain() string {
	link := a.temporary
	if link != "" {
		a.temporary, a.retained = "", true
	}
	return link
}

// close forgets the WAL of a database that is closing, and removes its temporary name.
func (a *asideWAL) close() {
	if a.temporary != "" {
		_ = os.Remove(a.temporary) // a leftover link only takes space
	}
	a.temporary, a.retained = "", false
}
