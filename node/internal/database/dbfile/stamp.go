package dbfile

// An empty WAL does not show whether applications have committed while the node was stopped. But SQLite discards frames
// only after it has copied them into the main file, which changes that file's ctime. While the main file is unchanged,
// the WAL therefore has all commits since the stop.

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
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

// stampFile is the path of the stamp that the files had when [Database.EmptyWAL] last emptied the WAL. A missing, torn or
// outdated record only causes a scan, so it is never fsynced or removed.
type stampFile string

// read returns the recorded stamp, or zero.
func (f stampFile) read() (s filesStamp) {
	if durable.ReadJSON(string(f), stampVersion, &s) != nil {
		return filesStamp{}
	}
	return s
}

// write records that the main file has the content of the position last, unless another process has written to that
// file or could still do so unnoticed. The caller holds the write lock.
func (f stampFile) write(file *sqlitedb.DB, last walstream.Position) {
	s, err := stampFiles(file, last)
	if err != nil || !s.awaitLaterClock(file.Shm()) {
		return
	}
	if touched, err := file.StillTouched(); err != nil || touched {
		return
	}
	text, _ := json.Marshal(s) // cannot fail for these types
	_ = os.WriteFile(string(f), text, 0o600)
}

// matches reports whether the record proves that the main file alone has the content of the position last.
func (f stampFile) matches(file *sqlitedb.DB, last walstream.Position) bool {
	now, err := stampFiles(file, last)
	return err == nil && now.unchangedSince(f.read())
}
