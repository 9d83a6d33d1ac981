package testcluster_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A fileFault is something that happens to a database file in [TestFileMatrix].
type fileFault struct {
	name     string
	destroys bool // the fault itself removes or corrupts data
	inject   func(m *matrixRun, path string)
}

// fileFaults lists the faults. A commit on a fenced file fails, and the oracle then does not expect it.
var fileFaults = []fileFault{
	{"nothing", false, func(*matrixRun, string) {}},
	{"wal-commits", false, func(m *matrixRun, path string) {
		// An open connection keeps SQLite from removing the WAL.
		db := openSQLite(path)
		m.t.Cleanup(func() { db.Close() })
		testenv.Must(m.t, second(readRows(db)))
		if m.tryCommit(m.target, m.insertRow()) && m.fenced() {
			m.t.Error("a fenced file has accepted a commit")
		}
		m.tryCommit(m.target, m.updateColdRows(1))
	}},
	{"checkpointed-update", false, func(m *matrixRun, _ string) { m.commitAndCheckpoint(1) }},
	{"checkpointed-commits", false, func(m *matrixRun, _ string) {
		m.tryCommit(m.target, m.insertRow())
		m.commitAndCheckpoint(4)
	}},
	{"older-copy", true, func(m *matrixRun, path string) {
		testenv.Must(m.t, os.WriteFile(path, m.olderCopy, 0o644))
		m.backup = m.initial
	}},
	{"foreign-copied", true, func(m *matrixRun, path string) {
		content, err := os.ReadFile(m.createForeign())
		testenv.Must(m.t, err)
		testenv.Must(m.t, os.WriteFile(path, content, 0o644))
	}},
	{"foreign-moved", true, func(m *matrixRun, path string) { testenv.Must(m.t, os.Rename(m.createForeign(), path)) }},
	{"damaged-page", true, func(m *matrixRun, path string) {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		testenv.Must(m.t, err)
		defer f.Close()
		// No commit has written the last cold row since lsnode adopted the file, so no log has its page.
		at := bytes.Index(m.olderCopy, []byte(coldValue(coldRows, "first")))
		testenv.Must(m.t, second(f.WriteAt([]byte("damaged"), int64(at))))
		if m.limits().damageAccepted {
			m.tolerated = "damaged" + coldValue(coldRows, "first")[len("damaged"):]
		}
	}},
	{"lost-wal", true, func(m *matrixRun, path string) { testenv.Must(m.t, os.RemoveAll(path+"-wal")) }},
	{lostLongWAL, true, func(m *matrixRun, path string) {
		testenv.Must(m.t, os.RemoveAll(path+"-wal"))
		if m.when == whileRunning && m.onSingleVoter() { // The end of the read would let a checkpoint save the commits.
			m.waitUntil("the node has noticed the loss", func() bool {
				return strings.Contains(m.target.LogTail(1<<20), "applications must reconnect")
			})
		}
		m.endLongRead()
	}},
	{"lost-shm", false, func(m *matrixRun, path string) { testenv.Must(m.t, os.RemoveAll(path+"-shm")) }},
	{"empty", true, func(m *matrixRun, path string) { testenv.Must(m.t, os.Truncate(path, 0)) }},
}

func (f fileFault) checkpoints() bool { return strings.HasPrefix(f.name, "checkpointed") }

func (f fileFault) removesWAL() bool { return f.name == "lost-wal" || f.name == lostLongWAL }

// lostLongWAL names the removal of a WAL that reaches back further than the transaction log.
const lostLongWAL = "lost-long-wal"

// outgrowLog blocks the target's checkpoints with a reader, and commits until its log has dropped a synced commit.
func (m *matrixRun) outgrowLog() {
	testenv.Tool(m.t, "sqlite3")
	reader := exec.Command("sqlite3", "-cmd", ".timeout 10000", m.path(m.target))
	in, err := reader.StdinPipe()
	testenv.Must(m.t, err)
	out, err := reader.StdoutPipe()
	testenv.Must(m.t, err)
	testenv.Must(m.t, reader.Start())
	m.endLongRead = func() { _ = reader.Process.Kill(); _ = reader.Wait() } // Closing could checkpoint.
	m.t.Cleanup(m.endLongRead)
	testenv.Must(m.t, second(fmt.Fprintln(in, "BEGIN; SELECT count(*) FROM ledger;")))
	testenv.Must(m.t, second(out.Read(make([]byte, 1))))
	m.commitAndSync()
	m.waitUntil("the log is trimmed twice", func() bool {
		m.tryCommit(m.awaitWriter(), matrixCommit{sql: "DROP TABLE IF EXISTS filler; CREATE TABLE filler AS SELECT randomblob(400000)"})
		time.Sleep(matrixPoll)
		return strings.Count(m.target.LogTail(1<<20), "dropped old transactions") >= 2
	})
	m.awaitConverged()
	m.awaitArchived()
}

// commitAndCheckpoint updates cold rows on the target, and moves them from the WAL into the database file. Closing
// the connection does not do that while lsnode has the file open.
func (m *matrixRun) commitAndCheckpoint(rows int) {
	// A primary without a quorum fences its file when its lease ends.
	mayBeFenced := m.topology == threeHosts && m.othersDown && m.when != afterRelease
	if !m.tryCommit(m.target, m.updateColdRows(rows)) {
		if !mayBeFenced {
			m.t.Fatal("there is no commit to checkpoint")
		}
		return
	}
	path := m.path(m.target)
	m.waitUntil("the commit is checkpointed", func() bool {
		err := execSQLite(path, "PRAGMA wal_checkpoint(TRUNCATE)")
		content, _ := os.ReadFile(path)
		return err != nil && mayBeFenced || bytes.Contains(content, []byte(coldValue(rows, "later")))
	})
}

// foreignValue identifies the only row of the foreign database.
const foreignValue = "a row of another database"

// createForeign creates an unrelated database with more tables than the cluster's, and returns its path.
func (m *matrixRun) createForeign() string {
	path := filepath.Join(m.Dir, "foreign.db")
	testenv.Must(m.t, os.WriteFile(path, nil, 0o644))
	script := "PRAGMA journal_mode=WAL; " + matrixSchema + fmt.Sprintf("INSERT INTO ledger VALUES(-1, '%s');", foreignValue)
	for i := range 30 {
		script += fmt.Sprintf("CREATE TABLE other%d(v);", i)
	}
	testenv.Must(m.t, execSQLite(path, script))
	m.foreign = true
	m.backup = rowSet{"ledger/-1": foreignValue}
	return path
}
