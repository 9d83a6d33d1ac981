package chaos

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// diskBytes is the size of each node's disk in the full-disk faults. It is large enough for a run, but quick
// to fill.
const diskBytes = 192 << 20

// withDisks gives each node a small disk of its own.
func (u *setup) withDisks(Options) {
	u.Disk = diskBytes
	u.Args = append(u.Args, "--log-bytes", fmt.Sprint(32<<20))
}

func (a *injector) fullPrimary() error {
	n, err := a.primary()
	if err != nil {
		return err
	}
	return a.fillDisk(n)
}

func (a *injector) fullFollower() error {
	n, err := a.follower()
	if err != nil {
		return err
	}
	return a.fillDisk(n)
}

// fillDisk fills a node's disk for a while. It returns an error if neither the node's status nor its log
// reports the full disk within 20 seconds.
func (a *injector) fillDisk(n *testcluster.Node) error {
	a.recordFault("its disk is full", n, false)
	before := int64(len(n.LogTail(1 << 30)))
	if err := a.FillDisk(n); err != nil {
		return err
	}
	for reported, end := false, time.Now().Add(20*time.Second); !reported; {
		if s, err := n.Status(a.ctx); err == nil {
			for _, d := range s.Databases {
				reported = reported || strings.Contains(d.Error, "no space left")
			}
			// lsnode may never report "no space left": if the application hits the full disk first, lsnode has
			// nothing to write. So after 10 s, a status that shows almost no free space counts as a report too.
			for _, d := range s.Disks {
				reported = reported || d.FreeBytes < 1<<20 && time.Until(end) < 10*time.Second
			}
		}
		log := n.LogTail(1 << 30)
		reported = reported || strings.Contains(log[min(before, int64(len(log))):], "no space left")
		if time.Now().After(end) {
			return fmt.Errorf("%s does not say that its disk is full", n.Name)
		}
		if err := a.pause(20*time.Millisecond, 20*time.Millisecond); err != nil {
			return err
		}
	}
	if err := a.pause(200*time.Millisecond, 3*time.Second); err != nil {
		return err
	}
	return a.FreeDisk(n)
}

// strayWrite injects writes on a follower: it clears the read-only flag in the header of each replica and
// commits to the replica. During the writes, lsnode is either running or down, at random. Every write that
// succeeds must end up in quarantine, the directory where lsnode saves commits that it discards.
func (a *injector) strayWrite() error {
	n, err := a.follower()
	if err != nil {
		return err
	}
	at := a.recordFault("its copy is written to past the mark", n, false)
	defer a.recordException(n, at, true, false, "root has taken the mark away")
	a.exceptReads(n, at, "root has taken the mark away")
	dead := a.rng.IntN(3) > 0
	if dead {
		n.Crash()
	}
	for d, name := range a.Databases {
		if err := removeFenceMark(n.DB(name)); err != nil {
			return err
		}
		worker := a.worker(n, d, 50+a.hosts[n].strays%40)
		a.hosts[n].strays++
		c, err := a.Apps.Start("bank", "--db", n.DB(name), "--reopen", "--rate", "200", "--for", "600ms", "--count", "20",
			"--worker", fmt.Sprint(worker), "--seed", fmt.Sprint(a.rng.Uint64()), "--oracle", a.recordPath(name, worker))
		if err != nil {
			return err
		}
		if _, err := c.Wait(); err != nil {
			return err
		}
	}
	if err := a.start(n); err != nil {
		return err
	}
	_, err = a.awaitFenced(a.ctx, n)
	return err
}

// removeFenceMark makes a replica writable, as a user with a hex editor could. It checkpoints the replica
// and resets header byte 18 (the write version), which lsnode uses as its read-only marker.
func removeFenceMark(path string) error {
	out, err := exec.Command("sqlite3", "-cmd", ".timeout 2000", path, "PRAGMA wal_checkpoint(PASSIVE)").CombinedOutput()
	if err != nil {
		return fmt.Errorf("checkpoint %s: %w: %s", path, err, out)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("take mark away: %w", err)
	}
	_, err = f.WriteAt([]byte{2}, 18)
	return errors.Join(err, f.Close())
}

// wipeHost kills a host's processes and removes its data directory and replicas. It then restarts the
// applications, before the replicas exist again.
func (a *injector) wipeHost(n *testcluster.Node) error {
	a.killHost(n)
	a.exceptReads(n, app.Clock(), "the copy was removed")
	for _, c := range a.hosts[n].readers {
		c.Kill()
	}
	// Rename the data directory instead of deleting it. It may hold discarded commits that lsnode saved
	// (quarantined), and the checks at the end of the run must still find them.
	gone := os.Rename(n.DataDir, fmt.Sprintf("%s%s%d", n.DataDir, goneInfix, app.Clock()))
	if err := errors.Join(gone, os.RemoveAll(filepath.Dir(n.DB(testcluster.DatabaseName)))); err != nil {
		return err
	}
	return errors.Join(a.startWriters(n), a.startProbers(n), a.startReaders(n))
}

// wipeFollower restarts a follower with an empty disk, as a new node with the same name.
func (a *injector) wipeFollower() error {
	n, err := a.follower()
	if err != nil {
		return err
	}
	a.recordFault("its data dir and copies are removed", n, false)
	if err := a.wipeHost(n); err != nil {
		return err
	}
	return a.start(n)
}

// One fault repeatedly kills a node during its initial download of the databases. bulkBytes is the total
// database size for that fault. It is large enough for the download to take noticeable time.
const bulkBytes = 40 << 20

// withBulk adds about bulkBytes of data, divided among the databases, so that a node needs noticeable time to
// download them.
func (u *setup) withBulk(Options) { u.bytes = bulkBytes / int64(len(u.Databases)) }

// killWhileSeeding kills a node repeatedly while it receives its initial replica.
func (a *injector) killWhileSeeding() error {
	n, err := a.follower()
	if err != nil {
		return err
	}
	a.recordFault("its data dir and copies are removed, and it is killed while it is seeded", n, false)
	if err := a.wipeHost(n); err != nil {
		return err
	}
	for range 3 + a.rng.IntN(4) {
		if err := a.start(n); err != nil {
			return err
		}
		if err := a.pause(50*time.Millisecond, 1200*time.Millisecond); err != nil {
			return err
		}
		n.Kill()
	}
	return a.start(n)
}
