package guard

import (
	"os"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// resumeForCheckpoint resumes a suspended node if an application's checkpoint holds the write lock of a pending database.
//
// A FULL, RESTART or TRUNCATE checkpoint holds that lock while it waits for readers, and the node is always one of them.
// The guard would get the lock only after the application's busy timeout, in a race with every queued writer.
//
// Killing the node would also free the checkpoint, but that could then empty the WAL of commits that the node has not
// captured. A resumed node captures them first. It cannot continue as primary, because the guard has recorded its epoch.
func (w *fenceRound) resumeForCheckpoint(pending []*job) {
	g := w.g
	if w.resumed || !g.node.stopped() {
		return
	}
	for _, j := range pending {
		if !j.checkpoints.blocksWriters(j.Path) {
			continue
		}
		w.resumed = true
		err := g.node.resume()
		g.log.Warn("node is suspended, and an application's checkpoint may be waiting for it; resuming it to fence the database",
			"database", j.Name, "pid", g.node.pid)
		if err != nil {
			g.log.Error("cannot resume node", "error", err)
		}
		return
	}
}

// checkpointProbe inspects a database's locks through its own descriptor, because the job's goroutine owns the others.
// The zero value is ready to use.
type checkpointProbe struct {
	shm *os.File // nil until the first use
}

// blocksWriters reports whether the checkpoint lock and the write lock of the database are both held. It returns false if
// the locks cannot be inspected.
func (p *checkpointProbe) blocksWriters(database string) bool {
	if p.shm == nil {
		path, err := shmPath(database)
		if err != nil {
			return false
		}
		if p.shm, err = os.Open(path); err != nil {
			return false
		}
	}
	_, checkpointing, _ := sqlitefile.Holder(p.shm, sqlitefile.LockCheckpoint)
	writer, writing, _ := sqlitefile.Holder(p.shm, sqlitefile.LockWrite)
	const ofdLock = -1 // the holder is the guard or the node
	return checkpointing && writing && writer != ofdLock
}

// close closes the descriptor. That drops the POSIX locks of this process on the file, so the database must be closed first.
func (p *checkpointProbe) close() error {
	if p.shm == nil {
		return nil
	}
	return p.shm.Close()
}
