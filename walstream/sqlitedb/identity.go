package sqlitedb

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Identity tells a file, in one boot of this host, from every other. It is
// comparable.
type Identity struct {
	BootID [16]byte
	Device uint64
	Inode  uint64
}

// SameFile tells whether two identities can be of one file. In another boot its device may have another number.
func (id Identity) SameFile(other Identity) bool {
	return id.Inode == other.Inode && (id.Device == other.Device || id.BootID != other.BootID)
}

// Identity returns which file was opened, in which boot.
func (db *DB) Identity() Identity { return db.identity }

// Place returns the place in this file's WAL after a frame, which has a salt and a checksum.
func (db *DB) Place(salt sqlitefile.Salt, frame uint32, cksum sqlitefile.Cksum) walstream.Place {
	id := db.identity
	return walstream.Place{
		BootID: id.BootID, Device: id.Device, Inode: id.Inode, Salt: salt, Frame: frame, FrameCk: cksum,
	}
}

// Replaced tells whether the path leads to another file by now, or to none:
// then err wraps [fs.ErrNotExist]. A -wal or -shm that is another file or gone
// counts as well: SQLite would no longer share with this DB what is committed.
func (db *DB) Replaced() (bool, error) {
	same, err := sameFile(db.path, db.main)
	if err != nil {
		return true, fmt.Errorf("look at database %s: %w", db.path, err)
	}
	for _, f := range []*os.File{db.wal, db.shm} {
		ok, err := sameFile(f.Name(), f)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return true, fmt.Errorf("look at %s: %w", f.Name(), err)
		}
		same = same && ok
	}
	return !same, nil
}

// Mixed tells whether the path leads to another database file while the WAL of this one is in its
// place: who opens that has it commit a mixture of both.
func (db *DB) Mixed() bool {
	if same, err := sameFile(db.path, db.main); same || err != nil {
		return false
	}
	same, err := sameFile(db.wal.Name(), db.wal)
	return same && err == nil
}

// sameFile tells whether the path leads to the open file.
func sameFile(path string, f *os.File) (bool, error) {
	var there, open unix.Stat_t
	if err := unix.Stat(path, &there); err != nil {
		return false, err // a unix.Errno: errors.Is knows ENOENT as fs.ErrNotExist
	}
	if err := unix.Fstat(int(f.Fd()), &open); err != nil {
		return false, err
	}
	return there.Dev == open.Dev && there.Ino == open.Ino, nil
}

// Identify tells which file is open, and in which boot.
func Identify(f *os.File) (Identity, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return Identity{}, fmt.Errorf("stat %s: %w", f.Name(), err)
	}
	text, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return Identity{}, fmt.Errorf("read boot ID: %w", err)
	}
	id := Identity{Device: st.Dev, Inode: st.Ino}
	b, err := hex.DecodeString(strings.ReplaceAll(strings.TrimSpace(string(text)), "-", ""))
	if err != nil || len(b) != len(id.BootID) {
		return Identity{}, fmt.Errorf("read boot ID: %q is not one", text)
	}
	copy(id.BootID[:], b)
	return id, nil
}

// RemoveStaleWAL removes the -wal and the -shm that this DB has open from beside another file that took
// the database's name, or from where none is: SQLite would take them for that file's own.
// Whoever has them open goes on.
func (db *DB) RemoveStaleWAL() error {
	if same, err := sameFile(db.path, db.main); same || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	err := removeOpen(db.shm)
	// SQLite removes the WAL beside an empty file itself, and reports an I/O error if somebody else is quicker.
	for end := time.Now().Add(emptyWait); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if st, err := os.Stat(db.path); err != nil || st.Size() > 0 {
			break
		}
	}
	return errors.Join(err, removeOpen(db.wal))
}

// emptyWait is how long an application that has made an empty file gets to begin its database.
const emptyWait = 100 * time.Millisecond

// RemoveWAL removes the -wal and the -shm that this DB has open, if they are in their places: whoever
// opens the database then has the file alone.
func (db *DB) RemoveWAL() error { return errors.Join(removeOpen(db.wal), removeOpen(db.shm)) }

// removeOpen removes an open file's name, unless that is another file's by now.
func removeOpen(f *os.File) error {
	if same, err := sameFile(f.Name(), f); !same || err != nil {
		return nil //nolint:nilerr // it has no name
	}
	return os.Remove(f.Name())
}
