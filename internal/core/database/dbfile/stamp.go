package dbfile

// An empty WAL does not show whether applications have committed while the node was stopped. But SQLite discards frames
// only after it has copied them into the main file, which changes that file's ctime. While the main file is unchanged,
// the WAL therefore has all commits since the stop.

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

const (
	stampVersion = 1
	// clockPolls limits the wait for the file system's clock, in milliseconds. The kernel's tick is at most 10 ms.
	clockPolls = 25
)

// fileStamp identifies one state of a file.
type fileStamp struct {
	Inode uint64 `json:"inode"`
	Size  int64  `json:"size"`
	Time  int64  `json:"time"` // in Unix nanoseconds
}

// filesStamp identifies one state of a database's files and of its log. It omits the epoch, which each start changes.
type filesStamp struct {
	Version  int       `json:"version"`
	TXID     uint64    `json:"txid"`
	Checksum uint64    `json:"checksum"`
	BootID   string    `json:"boot_id"`
	Device   uint64    `json:"device"`
	Main     fileStamp `json:"main"` // with the ctime, because "cp -p" sets the mtime
	WAL      fileStamp `json:"wal"`  // with the mtime, because SQLite changes the ctime when root opens the database
}

// stampFiles returns the present stamp of a database whose log ends at last.
func stampFiles(file *sqlitedb.DB, last walstream.Position) (filesStamp, error) {
	var main, wal unix.Stat_t
	err := errors.Join(unix.Fstat(int(file.Main().Fd()), &main), unix.Fstat(int(file.Wal().Fd()), &wal))
	id := file.Identity()
	return filesStamp{
		Version: stampVersion, TXID: uint64(last.TXID), Checksum: uint64(last.Checksum),
		BootID: hex.EncodeToString(id.BootID[:]), Device: id.Device,
		Main: fileStamp{main.Ino, main.Size, main.Ctim.Nano()},
		WAL:  fileStamp{wal.Ino, wal.Size, wal.Mtim.Nano()},
	}, err
}

// unchangedSince reports whether the log and the main file are as they were at the stop.
//
// A power failure can lose a new ctime but keep a checkpoint's pages. After a reboot, the WAL must therefore be unwritten
// too. SQLite fsyncs the WAL before a checkpoint, and that makes the metadata of a grown file durable.
func (s filesStamp) unchangedSince(stop filesStamp) bool {
	if s.TXID != stop.TXID || s.Checksum != stop.Checksum || s.Main != stop.Main {
		return false
	}
	if s.BootID == stop.BootID {
		return s.Device == stop.Device
	}
	return s.WAL == stop.WAL
}

// awaitLaterClock reports whether any further write would change the stamp. Timestamps advance in ticks, so it waits
// briefly for the next one. It reads the clock by touching probe, a file on the same file system.
func (s filesStamp) awaitLaterClock(probe *os.File) bool {
	for range clockPolls {
		var now unix.Stat_t
		if unix.Futimes(int(probe.Fd()), nil) != nil || unix.Fstat(int(probe.Fd()), &now) != nil {
			return false
		}
		if now.Ctim.Nano() > max(s.Main.Time, s.WAL.Time) {
			return true
		}
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 1e6}, nil) // That clock is real even in virtual time.
	}
	return false
}

// stopStamps is the state directory in which a stopping single voter records one of two facts:
//
//   - The main file has all commits. A missing, torn or outdated record only causes a scan, so it is never fsynced or
//     removed.
//   - The main file needs the remaining WAL. This record is the name of an empty file, because operators remove WALs
//     when the disk is full.
type stopStamps string

func (f stopStamps) emptiedPath() string { return filepath.Join(string(f), "emptied.json") }

// emptied returns the stamp that the files had when [SoleWAL.Empty] last emptied the WAL, or zero.
func (f stopStamps) emptied() (s filesStamp) {
	if durable.ReadJSON(f.emptiedPath(), stampVersion, &s) != nil {
		return filesStamp{}
	}
	return s
}

// recordEmptied records that the main file has the content of the position last, unless another process has written to that
// file or could still do so unnoticed. The caller holds the write lock.
func (f stopStamps) recordEmptied(file *sqlitedb.DB, last walstream.Position) {
	s, err := stampFiles(file, last)
	if err != nil || !s.awaitLaterClock(file.Shm()) {
		return
	}
	if touched, err := file.StillTouched(); err != nil || touched {
		return
	}
	text, _ := json.Marshal(s) // cannot fail for these types
	_ = os.WriteFile(f.emptiedPath(), text, 0o600)
}

// stillEmptied reports whether the record proves that the main file alone has the content of the position last.
func (f stopStamps) stillEmptied(file *sqlitedb.DB, last walstream.Position) bool {
	now, err := stampFiles(file, last)
	return err == nil && now.unchangedSince(f.emptied())
}

const remainingPrefix = "needs-wal-"

// remainingName returns the start of the record's name for a main file and the end of its log. The WAL's ID follows.
func remainingName(main fileStamp, last walstream.Position) string {
	return fmt.Sprintf("%s%x-%x-%x-%x-", remainingPrefix, uint64(last.TXID), main.Inode, main.Size, main.Time)
}

// walID identifies a WAL until it restarts.
func walID(h sqlitefile.IndexHeader) string { return fmt.Sprintf("%08x%08x", h.Salt[0], h.Salt[1]) }

// remaining returns the names of the records about a remaining WAL.
func (f stopStamps) remaining() []string {
	names, _ := fs.Glob(os.DirFS(string(f)), remainingPrefix+"*") // the pattern is valid
	return names
}

// recordRemaining records whether the main file needs frames of the WAL.
func (f stopStamps) recordRemaining(file *sqlitedb.DB, last walstream.Position) error {
	h, ok := file.Index().Header()
	if err := f.removeRemaining(); err != nil || !ok || file.Index().Backfill() >= h.MaxFrame {
		return err
	}
	s, err := stampFiles(file, last)
	if err != nil || !(filesStamp{Main: s.Main}).awaitLaterClock(file.Shm()) {
		return err
	}
	// A checkpoint may have made its last write before the stamp. Any that starts after this test changes the stamp.
	_, copying, err := sqlitefile.Holder(file.Shm(), sqlitefile.LockCheckpoint)
	copied := file.Index().Backfill()
	if now, _ := file.Index().Header(); err != nil || copying || copied >= h.MaxFrame || now.Salt != h.Salt {
		return err
	}
	return createEmpty(filepath.Join(string(f), remainingName(s.Main, last)+walID(h)))
}

// recordLost records that the main file at path needs a WAL that is already gone.
func (f stopStamps) recordLost(path string, last walstream.Position) error {
	var main unix.Stat_t
	if err := errors.Join(unix.Stat(path, &main), f.removeRemaining()); err != nil {
		return err
	}
	return createEmpty(filepath.Join(string(f), remainingName(fileStamp{main.Ino, main.Size, main.Ctim.Nano()}, last)+"lost"))
}

func (f stopStamps) removeRemaining() (err error) {
	for _, name := range f.remaining() {
		err = errors.Join(err, os.Remove(filepath.Join(string(f), name)))
	}
	return err
}

// lostWAL reports whether the recorded WAL is gone although the main file is unchanged, so that no checkpoint has run.
func (f stopStamps) lostWAL(file *sqlitedb.DB, last walstream.Position) bool {
	for _, name := range f.remaining() {
		h, ok := file.Index().Header() // before the stamp, which then shows any checkpoint that has restarted the WAL
		now, err := stampFiles(file, last)
		if id, unchanged := strings.CutPrefix(name, remainingName(now.Main, last)); unchanged && ok && err == nil {
			return id != walID(h)
		}
	}
	return false
}
