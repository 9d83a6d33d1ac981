package catalog

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/release"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream/apply"
)

// FileClock returns the current time of the clock that timestamps files. It advances in ticks of a few milliseconds.
func FileClock() time.Time {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now) // cannot fail with these arguments
	return time.Unix(now.Unix())
}

// NextFileTick waits for a time of [FileClock] that is later than the timestamps of all earlier writes, and returns it.
// It gives up if the clock is set back meanwhile.
func NextFileTick() time.Time {
	for began := time.Now(); ; time.Sleep(time.Millisecond) {
		if tick := FileClock(); tick.After(began) || time.Since(began) > time.Second {
			return tick
		}
	}
}

// ModifiedSince reports whether a database was created, moved into place or written to at or after a time of
// [FileClock]. It is the evidence for databases whose WAL lsnode does not read. The fencing of an unregistered database
// does not count, and neither does a new file's first transaction until it commits, or a file that is still being copied.
func (s *Set) ModifiedSince(name string, since time.Time) bool {
	s.mu.Lock()
	if fenced := s.fencedAt[name]; fenced.After(since) && s.Cluster.State().IsUnregistered(name) {
		since = fenced
	}
	s.mu.Unlock()
	path, placed := s.Registry.Lookup(name)
	d := s.Known(name)
	if !placed || !modifiedSince(path, s.Registry.AppearedAt(path), since) {
		return false
	}
	return d == nil || !(d.Headerless() || d.BeingCopied())
}

// DisplacedSince returns the databases whose file was removed, replaced or overwritten, and may have received a commit at or
// after a time of [FileClock]. The database may lack that commit. Only a single voter keeps this evidence, because any
// other primary ends its term.
func (s *Set) DisplacedSince(since time.Time) (names []string) {
	for name, at := range s.Shared.DisplacedWrites() {
		if recent(at, since) {
			names = append(names, name)
		}
	}
	return names
}

// OpenWALModifiedSince reports whether the WAL that a database's running capture reads was written to at or after a
// time of [FileClock]. Unlike [Set.ModifiedSince], it does not need that WAL to be at its path.
func (s *Set) OpenWALModifiedSince(name string, since time.Time) bool {
	d := s.Known(name)
	return d != nil && recent(d.Capture.WALModTime(), since)
}

// AppearedAt returns when a path appeared in the watched directory, or the zero time.
func (r *Registry) AppearedAt(path string) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.appeared[path]
}

// modifiedSince implements [Set.ModifiedSince] for a path. Missing and empty files hold no commits.
func modifiedSince(path string, appeared, since time.Time) bool {
	// Check the WAL first, because the last connection copies it into the database and removes it. Ignore the WAL's
	// change time, which readers update. The database's change time also shows a rename.
	if wal, err := os.Stat(path + "-wal"); err == nil && wal.Size() > 0 && recent(wal.ModTime(), since) {
		return true
	}
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return false
	}
	changed := time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
	return (recent(changed, since) || recent(appeared, since)) && !apply.IsPlaceholder(path) && !dbfile.ReadJournal(path).First
}

// recent reports whether a file's timestamp lies between since and now. Some file systems store only seconds. A
// timestamp in the future dates from before the clock was set back.
func recent(stamp, since time.Time) bool {
	if stamp.Nanosecond() == 0 {
		since = since.Truncate(time.Second)
	}
	return !stamp.Before(since) && time.Until(stamp) < time.Second
}

// KeptLocal reports whether the operator has taken a database out of replication to use its file on this host only.
// A new file at the path of such a database does not count, unless the file system cannot tell the two apart.
func (s *Set) KeptLocal(name string) bool {
	if !s.Cluster.State().IsUnregistered(name) {
		return false
	}
	path, _ := s.Registry.Lookup(name)
	marked, supported := release.Marked(path)
	return marked || !supported || s.Shared.TXLog.Last(name).IsZero()
}

// ModifiedRejected returns the path of a database in the watched directory that cannot be replicated because of its
// name or location, and was modified at or after a time of [FileClock]. It returns "" if there is none.
func (r *Registry) ModifiedRejected(since time.Time) string {
	r.mu.Lock()
	rejected := slices.Collect(maps.Keys(r.rejected))
	r.mu.Unlock()
	for _, root := range rejected {
		appeared := r.AppearedAt(root)
		for _, path := range databasesAt(root) {
			if modifiedSince(path, appeared, since) && !r.coveredElsewhere(path) {
				return path
			}
		}
	}
	return ""
}

// maxPlainFiles limits the search of a directory tree that appears to hold no databases, such as a link to uploads.
const maxPlainFiles = 1000

// databasesAt returns the database files at or below a path, except hidden ones. It follows links and searches one
// depth at a time. It goes no deeper once it has seen maxPlainFiles files since the last depth with a database.
func databasesAt(root string) (found []string) {
	seen, plain := map[[2]uint64]bool{}, 0
	for paths := []string{root}; len(paths) > 0; {
		var dirs []string
		before := len(found)
		for _, path := range paths {
			var st unix.Stat_t
			if unix.Stat(path, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
				if id := [2]uint64{uint64(st.Dev), st.Ino}; !seen[id] {
					seen[id], dirs = true, append(dirs, path)
				}
			} else if config.DatabaseFile(filepath.Base(path)) {
				found = append(found, path)
			}
		}
		if len(found) > before {
			plain = 0
		}
		if plain >= maxPlainFiles {
			break
		}
		paths = nil
		for _, dir := range dirs {
			entries, _ := os.ReadDir(dir) // An unreadable directory is skipped.
			for _, e := range entries {
				if strings.HasPrefix(e.Name(), ".") || e.Type().IsRegular() && !config.DatabaseFile(e.Name()) {
					plain++
				} else {
					paths = append(paths, filepath.Join(dir, e.Name()))
				}
			}
		}
	}
	return found
}

// coveredElsewhere reports whether a rejected path leads to a file that is released, or is known by another path.
func (r *Registry) coveredElsewhere(path string) bool {
	if marked, _ := release.Marked(path); marked {
		return true
	}
	target, _ := filepath.EvalSymlinks(path)
	r.mu.Lock()
	others := slices.AppendSeq(slices.Collect(maps.Values(r.flags)), maps.Values(r.added))
	for _, found := range r.found { // a discovered file is never a link, so it has its target's name
		if filepath.Base(found) == filepath.Base(target) {
			others = append(others, found)
		}
	}
	r.mu.Unlock()
	id := config.FileIdentity(path)
	return slices.ContainsFunc(others, func(other string) bool { return config.FileIdentity(other) == id })
}
