package sqlitedb

import (
	"os"
	"syscall"
	"time"
)

// PlacedFor is how long nothing in a database's place may have changed for a [Placing] to have ended.
const PlacedFor = time.Second

// Placing tells when somebody has put something else in a database's place. That may take several steps:
// a backup is copied back with its WAL, and a large one for a while. What is read in between is neither
// file, and whoever opens it makes an empty WAL and index that the next step does not expect.
type Placing struct {
	files        []string
	atMost       time.Duration
	was          [2]lying
	began, since time.Time
}

// NewPlacing looks at the files of a database: its path, and that of its WAL if that is replaced too. It
// ends after some time whether they change or not.
func NewPlacing(atMost time.Duration, files ...string) *Placing {
	now := time.Now()
	return &Placing{files: files, atMost: atMost, was: lies(files), began: now, since: now}
}

// Ended tells whether nothing has changed there for [PlacedFor], as far as calls have shown.
func (p *Placing) Ended() bool {
	now := time.Now()
	if is := lies(p.files); is != p.was {
		p.was, p.since = is, now
	}
	return now.Sub(p.since) >= PlacedFor || now.Sub(p.began) >= p.atMost
}

// lying is what tells whether a file was changed.
type lying struct {
	inode   uint64
	size    int64
	changed syscall.Timespec
}

// lies returns what two files at most are now. An empty WAL, which readers make and remove, is none.
func lies(files []string) (now [2]lying) {
	for i, path := range files {
		if info, err := os.Lstat(path); err == nil && info.Size() > 0 {
			if st, ok := info.Sys().(*syscall.Stat_t); ok {
				now[i] = lying{inode: st.Ino, size: st.Size, changed: st.Ctim}
			}
		}
	}
	return now
}

// Still tells whether nobody has changed any of these files for [PlacedFor]. An empty one, and none, count as still.
func Still(files ...string) bool {
	for _, path := range files {
		changed := lies([]string{path})[0].changed // of none it is zero, which is long ago
		if since := time.Since(time.Unix(changed.Unix())); since >= 0 && since < PlacedFor {
			return false
		}
	}
	return true
}
