package dbfile

import (
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Two nodes on one machine must not use the same file, because the follower would fence the primary. A node claims a
// file with an advisory lock, which ends with its process and is visible across containers. Each node has its own
// byte in a range that SQLite does not lock, so a node never conflicts with itself.
const (
	claimsStart = 1 << 48
	claimsRange = 1 << 24

	usedByOtherNode sqlitedb.Reason = "another lsnode on this machine uses it; give each node its own path"
)

// claim locks the byte of the given node in one range of f, and reports whether another node has a lock in that
// range. If the file system lacks such locks, it reports false.
func claim(f *os.File, index uint32, node string) (contested bool) {
	first := claimsStart + int64(index)*claimsRange
	own := first + 1 + int64(crc32.ChecksumIEEE([]byte(node))%(claimsRange-2))
	_, _ = sqlitefile.TryLock(f, own, 1, false)
	for _, others := range [][2]int64{{first, own}, {own + 1, first + claimsRange}} {
		lock := unix.Flock_t{Type: unix.F_WRLCK, Start: others[0], Len: others[1] - others[0]}
		// A longer lock is not a claim, but another program's lock on the whole file.
		if unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK && lock.Len == 1 {
			return true
		}
	}
	return false
}

// claimFile claims an open database until it is closed. If another node uses the file, claimFile closes it.
func (d *Database) claimFile(file *sqlitedb.DB) error {
	if claim(file.Main(), 0, d.NodeName+filepath.Dir(d.Dir)) {
		return errors.Join(&sqlitedb.Refusal{Path: d.Path, Reason: usedByOtherNode}, file.Close())
	}
	return nil
}

// PathClaims holds a node's claims on paths, by directory. Unlike the claim on an open file, they also cover a
// database that the application has not created yet.
type PathClaims map[string]*os.File

// Add claims a path for the node with the given ID, and returns an error if another node has claimed it too. It does
// nothing if the directory cannot be opened.
func (c PathClaims) Add(path, node string) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	dir := filepath.Dir(path)
	if c[dir] == nil {
		f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
		if err != nil {
			return nil
		}
		c[dir] = f
	}
	if claim(c[dir], crc32.ChecksumIEEE([]byte(filepath.Base(path))), node) {
		return &sqlitedb.Refusal{Path: path, Reason: usedByOtherNode}
	}
	return nil
}

// Release ends all claims.
func (c PathClaims) Release() {
	for _, f := range c {
		// Unlock explicitly, because a child process that is starting shares the descriptor until its exec.
		_, _ = sqlitefile.Unlock(f, 0, 0), f.Close()
	}
	clear(c)
}
