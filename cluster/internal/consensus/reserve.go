package consensus

import (
	"errors"
	"os"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// reserveBytes is how much disk space is preallocated beyond the end of the Raft log file. It is enough for
// the few small entries that a failover appends while the disk is full.
const reserveBytes = 1 << 20

// reservedLog is a log store that allocates disk space before it needs it. A new primary must commit log
// entries on a quorum, so a voter that cannot append because its disk is full would block the failover.
//
// The preallocation changes neither the file's apparent size nor its content. It is best effort: a
// copy-on-write file system needs free space for every write.
type reservedLog struct {
	raft.LogStore
	path string
}

// StoreLog implements [raft.LogStore].
func (l reservedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements [raft.LogStore].
func (l reservedLog) StoreLogs(entries []*raft.Log) error {
	err := l.LogStore.StoreLogs(entries)
	// Preallocating disk space fails while the disk is full. The next append tries again.
	_ = reserve(l.path)
	return err
}

// reserve preallocates disk space for the whole file, which bbolt grows sparsely, and for reserveBytes
// beyond its end. It opens the file a second time. Closing that descriptor does not release bbolt's lock,
// because bbolt uses flock.
func reserve(path string) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Blocks*512 >= st.Size+reserveBytes {
		return err
	}
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, st.Size+reserveBytes)
}
