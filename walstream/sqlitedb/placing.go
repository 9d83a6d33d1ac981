package sqlitedb

import (
	"os"
	"syscall"
	"time"
)

// PlacedFor is how long a database's files must stay unchanged before lsnode assumes that another process
// has finished replacing them.
const PlacedFor = time.Second

// A Placing watches a database's files while another process replaces them, and detects when that process has
// finished. For example, an operator may copy back a large backup and then its WAL. Opening the database
// between the two copies would create an empty WAL and wal-index, which would conflict with the WAL that is
// still to come.
type Placing struct {
	files             []string
	timeout           time.Duration
	last              [2]fileVersion
	began, lastChange time.Time
}

// NewPlacing starts watching a database's files while another process replaces them, for example with a backup.
// Pass at most two files: the database and its WAL. [Placing.Ended] returns true once the files have stopped
// changing, or when the timeout expires.
func NewPlacing(timeout time.Duration, files ...string) *Placing {
	now := time.Now()
	return &Placing{files: files, timeout: timeout, last: statFiles(files), began: now, lastChange: now}
}

// Ended reports whether another process seems to have finished writing the database's files, because they have
// stopped changing. It also returns true after the timeout given to [NewPlacing].
func (p *Placing) Ended() bool {
	now := time.Now()
	if is := statFiles(p.files); is != p.last {
		p.last, p.lastChange = is, now
	}
	return now.Sub(p.lastChange) >= PlacedFor || now.Sub(p.began) >= p.timeout
}

// fileVersion holds the attributes that reveal a change to a file.
type fileVersion struct {
	inode   uint64
	size    int64
	changed syscall.Timespec
}

// statFiles returns the inode, size and change time of at most two files, or zero values for a missing
// file. An empty file counts as missing, because readers create and remove empty WALs.
func statFiles(files []string) (now [2]fileVersion) {
	for i, path := range files {
		if info, err := os.Lstat(path); err == nil && info.Size() > 0 {
			if st, ok := info.Sys().(*syscall.Stat_t); ok {
				now[i] = fileVersion{inode: st.Ino, size: st.Size, changed: st.Ctim}
			}
		}
	}
	return now
}

// The Still function reports whether all the given files have been unmodified for at least the duration
// [PlacedFor]. Empty and missing files are ignored.
func Still(files ...string) bool {
	for _, path := range files {
		// statFiles returns a zero change time for an empty or missing file, so the check below ignores such a
		// file.
		changed := statFiles([]string{path})[0].changed
		if since := time.Since(time.Unix(changed.Unix())); since >= 0 && since < PlacedFor {
			return false
		}
	}
	return true
}
