package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos/history"
	"github.com/lsnode/lsnode/testcluster/oracle"
)

// displacement is a fault that removes or replaces a database's files without going through SQLite. The
// content of a replacement file must never be replicated.
type displacement struct {
	description string
	idle        bool // stop the host's applications before changing the files
	down        bool // stop the applications and lsnode before changing the files
	busy        bool // Never stop the applications, so that their connections stay open.
	// followerOnly restricts this fault to followers. On the primary, the application would go on committing
	// into the file that the test swapped in.
	followerOnly bool
	// The mixed field is true if SQLite may combine the replacement database file with the old file's WAL. That
	// can destroy commits in the replacement, so the test tolerates their loss.
	//
	// Running applications may hold the old WAL open. The test therefore also sets this field if it changes the
	// files without stopping the applications.
	mixed bool
	// inPlace is true if the test overwrites the database file with another database but leaves the old WAL. On
	// a follower, SQLite may then apply the old WAL to the new database and destroy commits in that database.
	// The test tolerates that loss.
	inPlace bool
	prepare func(*injector, *displacementTarget) error // creates the replacement file; nil if none is needed
	do      func(*injector, displacementTarget) error
}

// displacementTarget identifies the database file that an injected fault removes or replaces.
type displacementTarget struct {
	primary, node *testcluster.Node
	name          string // database name
	path          string // path of the database on node
	replacement   string // path of the replacement file
}

var (
	fileRemoved = displacement{description: "removed", do: func(_ *injector, d displacementTarget) error { return removeDatabase(d.path) }}
	fileMoved   = displacement{description: "replaced by mv", prepare: (*injector).makeDivergedBackup, do: func(_ *injector, d displacementTarget) error {
		return errors.Join(removeSuffixed(d.path, "-wal", "-shm"), command("mv", d.replacement, d.path))
	}}
	fileMovedOver = displacement{description: "replaced by mv, and its WAL left", mixed: true, prepare: (*injector).makeDivergedBackup,
		do: func(_ *injector, d displacementTarget) error {
			return command("mv", d.replacement, d.path)
		}}
	fileCopied = displacement{description: "overwritten by cp", idle: true, inPlace: true, prepare: (*injector).makeDivergedBackup,
		do: func(_ *injector, d displacementTarget) error {
			return errors.Join(command("sqlite3", "-cmd", ".timeout 5000", d.path, "PRAGMA wal_checkpoint(TRUNCATE)"),
				command("cp", d.replacement, d.path))
		}}
	fileCopiedOver = displacement{description: "overwritten by cp while its WAL is in use", followerOnly: true, mixed: true,
		prepare: (*injector).makeDivergedBackup, do: func(_ *injector, d displacementTarget) error {
			return command("cp", d.replacement, d.path)
		}}
	// walRemoved deletes the -wal file while applications keep the -shm file open. The WAL index in the -shm
	// file then lists frames that no longer exist.
	walRemoved = displacement{description: "left with an index whose WAL was removed", busy: true, mixed: true,
		do: func(_ *injector, d displacementTarget) error { return removeSuffixed(d.path, "-wal") }}
	fileCopiedSlowly = displacement{description: "overwritten slowly, as by scp", busy: true, mixed: true, prepare: (*injector).makeDivergedBackup,
		// The shell's output redirection empties the database file. When sqlite3 opens the empty file, it
		// deletes the WAL.
		do: func(_ *injector, d displacementTarget) error {
			return command("sh", "-c", `{ sqlite3 "$1" .tables >&2; sleep 1.2; cat "$2"; } >"$1"`, "sh", d.path, d.replacement)
		}}
	fileRecreated = displacement{description: "removed and made anew by an application", do: func(a *injector, d displacementTarget) error {
		err := removeDatabase(d.path)
		if err == nil {
			err = app.Prepare(d.path, a.Accounts)
		}
		// lsnode restores a deleted replica automatically, so it races with this attempt to create a new
		// database at the same path. These errors mean that lsnode won the race, which is not a failure.
		if app.IsReadonly(err) || app.IsBusy(err) || app.IsCantOpen(err) {
			return nil
		}
		return errors.Join(err, a.writeForeignCommits(d, d.path))
	}}
	fileRestored = displacement{description: "restored from a backup", prepare: (*injector).makeBackup,
		do: func(_ *injector, d displacementTarget) error {
			return errors.Join(removeSuffixed(d.path, "-wal", "-shm"), command("cp", d.replacement, d.path))
		}}
	fileRestoredWAL = displacement{description: "restored from a backup with its WAL", idle: true, prepare: (*injector).makeHotBackup,
		// Copy the database file and its WAL with a single cp, so that they arrive almost together. A process
		// that opened the database before the WAL arrived would create its own WAL.
		do: func(_ *injector, d displacementTarget) error {
			return errors.Join(removeSuffixed(d.path, "-wal", "-shm"),
				command("cp", d.replacement, d.replacement+"-wal", filepath.Dir(d.path)))
		}}
	fileCopiedDown = displacement{description: "overwritten by cp while nothing runs", down: true, prepare: (*injector).makeDivergedBackup,
		do: func(_ *injector, d displacementTarget) error {
			return errors.Join(removeSuffixed(d.path, "-wal", "-shm"), command("cp", d.replacement, d.path))
		}}
	fileGone = displacement{description: "gone at a start, the data dir is there", down: true,
		do: func(_ *injector, d displacementTarget) error { return removeDatabase(d.path) }}
	dataGone = displacement{description: "there at a start, the data dir is gone", down: true,
		do: func(a *injector, d displacementTarget) error {
			// Without its data directory, lsnode does not recognize the existing database file, and requires
			// --replace.
			if !slices.Contains(d.node.Args, "--replace") {
				d.node.Args = append(d.node.Args, "--replace")
			}
			// Rename the data directory instead of deleting it. lsnode no longer sees it, but the checks at the
			// end of the run can still find the quarantined commits in it.
			return os.Rename(d.node.DataDir, fmt.Sprintf("%s%s%d", d.node.DataDir, goneInfix, app.Clock()))
		}}
)

// goneInfix is part of the new name of a data directory that a fault renames to simulate its loss.
const goneInfix = ".gone-"

// withSupervisor makes the writers restart after any error. Faults that replace the database file need this,
// because a writer may then open a file that is not a valid database.
func (u *setup) withSupervisor(Options) { u.writerFlags = append(u.writerFlags, "--supervised") }

// displace returns a fault that removes or replaces a database's files in one of the given ways, chosen at
// random. The target is the primary, a follower, or one of them during a switchover. Applications either keep
// running, or are stopped first and restarted afterwards.
func displace(hows ...displacement) func(*injector) error {
	once := displaceOnce(hows)
	return func(a *injector) error {
		for {
			if err := once(a); !errors.Is(err, errPrimaryChanged) {
				return err
			}
		}
	}
}

// errPrimaryChanged reports that the primary changed while a replacement for the database file was being
// created. The fault is then retried.
var errPrimaryChanged = errors.New("the primary has changed")

func displaceOnce(hows []displacement) func(*injector) error {
	return func(a *injector) error {
		how := hows[a.rng.IntN(len(hows))]
		d := displacementTarget{name: a.Databases[a.rng.IntN(len(a.Databases))]}
		primary, err := a.primary()
		if err != nil {
			return err
		}
		follower, err := a.follower()
		if err != nil {
			return err
		}
		role := []string{"the primary", "a follower", "a node during a switchover"}[a.rng.IntN(3)]
		if how.followerOnly {
			role = "a follower"
		}
		d.primary, d.node = primary, primary
		if role == "a follower" || role != "the primary" && a.rng.IntN(2) == 0 {
			d.node = follower
		}
		how.mixed = how.mixed || how.inPlace && role != "the primary"
		d.path = d.node.DB(d.name)
		made := app.Clock()
		if how.prepare != nil {
			err := how.prepare(a, &d)
			if now, perr := a.primary(); err != nil && perr == nil && now != primary {
				return errPrimaryChanged
			}
			if err != nil {
				return fmt.Errorf("make what is put in the place of %s: %w", d.path, err)
			}
		}
		row, err := a.awaitMarkerCommit(d)
		if err != nil {
			return err
		}
		switched := make(chan struct{})
		go func() {
			defer close(switched)
			if role == "a node during a switchover" {
				primary.Run(a.ctx, "switchover", "--to", follower.Name) // may be refused
			}
		}()
		at, err := a.displaceNow(&how, d, role)
		if err == nil && role == "the primary" {
			old := d.node
			if how.down {
				// The old primary was restarted and may be reelected, so do not exclude it when waiting for a
				// new primary.
				old = nil
			}
			err = a.awaitTakeover(old, at)
		}
		// Give the node time to notice that its database file was replaced. Until then, the test's queries read
		// the replacement together with the old WAL, and could mistake the result for a repaired database.
		if err == nil && how.mixed {
			err = a.pause(3*time.Second, 3*time.Second)
		}
		if err == nil && (how.down || how.mixed) {
			// The test committed a row before it tampered with the database file. Below, awaitCommit takes that
			// row's presence as proof that lsnode has repaired the file. The row might be visible even before
			// the repair, so first wait until the node is serving again.
			err = a.awaitStarted(d.node)
		}
		if err == nil {
			err = a.awaitCommit(row, d.path)
		}
		<-switched
		gone := history.Displacement{Node: d.node.Name, Database: d.name, From: at, Until: app.Clock()}
		if how.mixed {
			gone.Mixed = made
		}
		a.file.Displacement(gone)
		a.recordException(d.node, at, true, false, "another file was in the database's place")
		a.exceptReads(d.node, at, "another file was in the database's place")
		return errors.Join(err, a.startProbers(d.node), a.startReaders(d.node))
	}
}

// displaceNow applies a fault that removes or replaces a node's database file, and returns the fault's start
// time. It first kills the node's reader and write-probe processes, whose results would be undefined during the
// fault.
func (a *injector) displaceNow(how *displacement, d displacementTarget, role string) (int64, error) {
	h := a.hosts[d.node]
	for _, c := range slices.Concat(slices.Collect(maps.Values(h.probers)), slices.Collect(maps.Values(h.readers))) {
		c.Kill()
	}
	if err := a.pause(0, 300*time.Millisecond); err != nil {
		return 0, err
	}
	ended := how.down || how.idle || !how.busy && a.rng.IntN(2) == 0
	// The node's SQL worker is an application too. Writers on other hosts keep it busy for as long as the node runs.
	workerRuns := a.work.sendsSQL() && !how.down
	how.mixed = how.mixed || !ended || workerRuns
	at := a.recordFault(fmt.Sprintf("%s of %s is %s, applications running: %v", d.name, role, how.description, !ended), d.node,
		role == "the primary")
	if ended {
		for _, c := range slices.Concat(h.writers, h.unrecorded) {
			c.Kill()
		}
	}
	if how.down {
		// Wait for replication, or the last commits would exist only in the file that is about to be lost.
		if err := a.awaitShipped(d); err != nil {
			return at, err
		}
		d.node.Crash()
	}
	if err := how.do(a, d); err != nil {
		return at, fmt.Errorf("%s is %s: %w", d.path, how.description, err)
	}
	if ended {
		return at, errors.Join(a.start(d.node), a.startWriters(d.node))
	}
	return at, nil
}

// makeBackup copies the primary's database and WAL under the write lock. The sqlite3 shell's .backup
// command is unsuitable: it restarts after every commit and never finishes under heavy writes.
func (a *injector) makeBackup(d *displacementTarget) error {
	path := d.primary.DB(d.name)
	d.replacement = filepath.Join(a.dir, fmt.Sprintf("backup-%s-%d.db", d.name, app.Clock()))
	return errors.Join(
		command("sqlite3", "-bail", "-cmd", ".timeout 5000", path, "BEGIN IMMEDIATE",
			fmt.Sprintf(".shell cp '%s' '%s' && cp '%s-wal' '%s-wal'", path, d.replacement, path, d.replacement), "ROLLBACK"),
		command("sqlite3", d.replacement, "PRAGMA wal_checkpoint(TRUNCATE)"))
}

// makeDivergedBackup creates a backup and adds commits to it that the cluster does not have.
func (a *injector) makeDivergedBackup(d *displacementTarget) error {
	return errors.Join(a.makeBackup(d), a.writeForeignCommits(*d, d.replacement))
}

// makeHotBackup creates a backup with extra commits that the cluster does not have. It copies the backup's
// files while they are open, so that the extra commits are still in the WAL.
func (a *injector) makeHotBackup(d *displacementTarget) error {
	if err := a.makeBackup(d); err != nil {
		return err
	}
	c, err := app.Open(d.replacement, app.Settings{Busy: 5 * time.Second})
	if err != nil {
		return err
	}
	hot := filepath.Join(d.replacement+"-hot", filepath.Base(d.path))
	err = errors.Join(c.Exec("SELECT count(*) FROM last"), a.writeForeignCommits(*d, d.replacement),
		os.Mkdir(filepath.Dir(hot), 0o755), command("cp", d.replacement, hot), command("cp", d.replacement+"-wal", hot+"-wal"), c.Close())
	d.replacement = hot
	return err
}

// Some faults replace a database with a file that does not belong to the cluster. foreignWorker is the index of
// the test writer that fills such files. [scenario.worker] turns this index into a writer ID that ends in 99,
// by which the checks recognize that writer's commits.
const foreignWorker = 98

func isForeignWorker(worker int64) bool { return worker%100 == foreignWorker+1 }

// writeForeignCommits runs an application that commits to a file that does not belong to the cluster.
func (a *injector) writeForeignCommits(d displacementTarget, path string) error {
	worker := a.worker(d.node, slices.Index(a.Databases, d.name), foreignWorker)
	c, err := a.Apps.Start("bank", "--db", path, "--reopen", "--supervised", "--for", "600ms", "--count", "20",
		"--worker", fmt.Sprint(worker), "--seed", fmt.Sprint(a.rng.Uint64()), "--oracle", a.recordPath(d.name, worker))
	if err != nil {
		return err
	}
	_, err = c.Wait()
	return err
}

// awaitMarkerCommit waits for a new row to reach every node, and returns its key.
//
// The row serves as a marker. After the test removes or replaces a node's database files, the marker's return
// shows that lsnode has repaired the database.
func (a *injector) awaitMarkerCommit(d displacementTarget) (row oracle.Key, err error) {
	path := a.Nodes[0].DB(d.name)
	before, err := newestCommit(path)
	if err != nil {
		return row, err
	}
	for err = a.awaitWrites(a.ctx); err == nil; err = a.pause(20*time.Millisecond, 20*time.Millisecond) {
		if row, err = newestCommit(path); err != nil || row != before && a.reachesAllNodes(d.name, row) {
			return row, err
		}
	}
	return row, err
}

// reachesAllNodes reports whether the given row appears on all nodes within five seconds.
func (a *injector) reachesAllNodes(database string, row oracle.Key) bool {
	began := time.Now()
	for _, n := range a.Nodes {
		for !hasCommit(n.DB(database), row) {
			if time.Since(began) > 5*time.Second || a.pause(20*time.Millisecond, 20*time.Millisecond) != nil {
				return false
			}
		}
	}
	return true
}

// awaitCommit waits until the database at path contains the given row.
func (a *injector) awaitCommit(row oracle.Key, path string) error {
	for !hasCommit(path, row) {
		if err := a.pause(20*time.Millisecond, 20*time.Millisecond); err != nil {
			return fmt.Errorf("wait for commit %v in %s: %w", row, path, err)
		}
	}
	return nil
}

// awaitStarted waits until n serves the workload's databases. If n exits in the meantime, for example because
// it cannot rejoin the cluster yet, awaitStarted restarts it.
func (a *injector) awaitStarted(n *testcluster.Node) error {
	for {
		if err := a.settle(a.ctx); err != nil {
			return err
		}
		if err := a.awaitServing(a.ctx, n); err == nil || a.ctx.Err() != nil {
			return err
		}
	}
}

// awaitShipped waits until the latest commit in the target database also exists on a second node.
func (a *injector) awaitShipped(d displacementTarget) error {
	row, err := newestCommit(d.path)
	if err != nil {
		return err
	}
	return a.awaitCommit(row, a.Nodes[(a.index(d.node)+1)%len(a.Nodes)].DB(d.name))
}

// newestCommit returns the key of the row most recently added to the database at path.
func newestCommit(path string) (row oracle.Key, err error) {
	err = queryRow(path, "SELECT worker, seq FROM register ORDER BY rowid DESC LIMIT 1", &row.Worker, &row.Seq)
	return row, err
}

// hasCommit reports whether a row can be read from the database at path.
func hasCommit(path string, row oracle.Key) bool {
	var n int
	err := queryRow(path, fmt.Sprintf("SELECT count(*) FROM register WHERE worker=%d AND seq=%d", row.Worker, row.Seq), &n)
	return err == nil && n == 1
}

func queryRow(path, query string, dest ...any) error {
	c, err := app.Open(path, app.Settings{Busy: time.Second})
	if err != nil {
		return err
	}
	return errors.Join(c.Row(query, dest...), c.Close())
}

func removeDatabase(path string) error { return removeSuffixed(path, "", "-wal", "-shm") }

func removeSuffixed(path string, suffixes ...string) (err error) {
	for _, suffix := range suffixes {
		err = errors.Join(err, command("rm", "-f", path+suffix))
	}
	return err
}

func command(argv ...string) error {
	out, err := exec.CommandContext(context.Background(), argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%v: %w: %s", argv, err, out)
	}
	return nil
}
