package sftp

import (
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
)

const (
	// timeStep is a delay after which a new change to a directory is sure to get a later modification time.
	// Such times have a resolution of one second in SFTP, and two seconds on FAT file systems.
	timeStep = 2500 * time.Millisecond
	// maxTailAge limits how long a cached directory listing is reused. It covers changes that go unnoticed
	// because a tool has reset the directory's modification time.
	maxTailAge = time.Minute
	// maxSkew is the tolerated difference between the clocks of a writer and the server.
	//
	// The listing cache relies on the server updating a directory's modification time. If a file is more than
	// maxSkew newer than its directory, the server apparently does not, so the listing is not cached.
	maxSkew = 10 * time.Second

	maxTails       = 256  // maximum number of directories cached per store
	maxTailEntries = 4096 // maximum number of entries cached per directory
)

// The tails type speeds up repeated checks for new files in large directories, by caching the entries whose
// names sort last. Reading an unchanged directory then takes one request instead of one per hundred files. The
// zero value is ready to use, and it is safe for concurrent use.
//
// Changes are detected by the directory's modification time. That timestamp is coarse, so two changes in quick
// succession can share it. After the client first sees a new timestamp, it therefore lets timeStep pass. Only
// listings that start after that are reused. The clocks of client and server need not agree.
type tails struct {
	mu    sync.Mutex
	byDir map[string]tail
}

// tail caches the last part of a large directory's sorted listing, where new files appear.
type tail struct {
	modified time.Time // the directory's modification time; zero if unknown
	// seen is when the client first noticed the directory's latest modification time, by the client's clock.
	seen time.Time
	// read is the local time at which the directory listing started. It is zero if the listing must not be
	// reused.
	read time.Time
	size int // number of entries in the directory
	from string
	// entries holds the cached part of the directory listing, as filtered by [filelayout.Wanted].
	entries []fs.FileInfo
}

// dirReader is the subset of an SFTP session's methods that the cache of directory listings needs.
type dirReader interface {
	Stat(dir string) (fs.FileInfo, error)
	list(dir string) ([]fs.FileInfo, error)
}

// The read method lists dir, from the cache if the directory is large and has not changed. The last argument is
// a lower bound: entries whose names sort before it are omitted. See [filelayout.Wanted] for the exact filter.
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
	if from == "" || len(all) < filelayout.LargeDir || len(entries) > maxTailEntries {
		return entries, nil
	}
	next := tail{modified: last.modified, seen: last.seen, size: len(all), from: from}
	// The cache relies on the directory's modification time, which some SFTP gateways never update. Do not
	// cache the entries if a file is much newer than its directory.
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

// size returns the number of entries that dir had when it was last cached, or 0 if dir is not in the cache.
func (t *tails) size(dir string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byDir[dir].size
}

// The wanted function returns a new slice with the directory entries that [filelayout.Wanted] accepts.
func wanted(all []fs.FileInfo, from string) (entries []fs.FileInfo) {
	for _, e := range all {
		if filelayout.Wanted(e.Name(), from) {
			entries = append(entries, e)
		}
	}
	return entries
}
