package sftp

import (
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/store/files"
)

const (
	// timeStep is long enough for a directory's modification time to advance. That time has a resolution of
	// one second in SFTP, and two on FAT file systems.
	timeStep = 2500 * time.Millisecond
	// maxTailAge limits how long a listing is reused, in case a tool resets the directory's modification time.
	maxTailAge = time.Minute
	// maxSkew is how much newer than its directory a file may appear, because the writer sets the file's time
	// from its own clock. If a file is newer than that, the directory's listing is not cached.
	maxSkew = 10 * time.Second

	maxTails       = 256  // maximum number of directories cached per store
	maxTailEntries = 4096 // maximum number of entries cached per directory
)

// tails caches the last entries of large directories, so that polling an unchanged directory takes one
// request instead of one per hundred files. The zero value is ready to use, and it is safe for concurrent
// use.
//
// A directory counts as unchanged as long as its modification time stays the same. Two changes in quick
// succession can have the same time, so a listing is reused only if it started at least timeStep after that
// time was first seen. The clocks of client and server need not agree.
type tails struct {
	mu    sync.Mutex
	byDir map[string]tail
}

// tail describes the last read of a large directory.
type tail struct {
	modified time.Time // the directory's modification time; zero if unknown
	seen     time.Time // local time at which modified was first seen
	read     time.Time // local time at which the read started; zero if entries must not be reused
	size     int       // number of entries in the directory
	from     string
	entries  []fs.FileInfo // the entries that a listing starting at the name from may need; see files.Wanted
}

// dirReader is the part of a session that tails uses.
type dirReader interface {
	Stat(dir string) (fs.FileInfo, error)
	list(dir string) ([]fs.FileInfo, error)
}

// read returns the entries of dir that a listing starting at the name from may need; see [files.Wanted]. It
// uses the cache if the directory has not changed.
func (t *tails) read(c dirReader, dir, from string) ([]fs.FileInfo, error) {
	t.mu.Lock()
	last, large := t.byDir[dir]
	t.mu.Unlock()
	if large && from != "" {
		info, err := c.Stat(dir)
		if err != nil {
			return nil, err
		}
		if !info.ModTime().Equal(last.modified) {
			last = tail{modified: info.ModTime(), seen: time.Now()}
		} else if last.from <= from && last.read.Sub(last.seen) >= timeStep && time.Since(last.read) < maxTailAge {
			return wanted(last.entries, from), nil
		}
	}
	started := time.Now()
	all, err := c.list(dir)
	if err != nil {
		return nil, err
	}
	entries := wanted(all, from)
	if from == "" || len(all) < files.LargeDir || len(entries) > maxTailEntries {
		return entries, nil
	}
	next := tail{modified: last.modified, seen: last.seen, size: len(all), from: from}
	// Gateways to object stores do not update a directory's time. A file that is newer than its directory
	// reveals such a server.
	if !slices.ContainsFunc(all, func(e fs.FileInfo) bool { return e.ModTime().After(last.modified.Add(maxSkew)) }) {
		next.read, next.entries = started, entries
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byDir == nil || !large && len(t.byDir) >= maxTails {
		t.byDir = map[string]tail{}
	}
	t.byDir[dir] = next
	return entries, nil
}

// size returns the number of entries that dir had when it was last found to be large, or 0 if it never was.
func (t *tails) size(dir string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byDir[dir].size
}

// wanted returns a new slice with the entries that [files.Wanted] accepts.
func wanted(all []fs.FileInfo, from string) (entries []fs.FileInfo) {
	for _, e := range all {
		if files.Wanted(e.Name(), from) {
			entries = append(entries, e)
		}
	}
	return entries
}
