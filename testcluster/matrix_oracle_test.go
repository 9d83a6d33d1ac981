package testcluster_test

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The ledger table receives the ordinary commits. The cold table has one row per page, and is filled before
// lsnode starts.
const (
	matrixSchema = "CREATE TABLE ledger(id INTEGER PRIMARY KEY, v); CREATE TABLE cold(id INTEGER PRIMARY KEY, v);"
	coldRows     = 12
)

// coldValue returns a value that fills most of a page.
func coldValue(id int, version string) string {
	return fmt.Sprintf("%s-%d-%s", version, id, strings.Repeat(".", 3000))
}

// rowSet maps "TABLE/ID" to the row's value.
type rowSet map[string]string

// matrixOracle records, outside the database, what a cell of [TestFileMatrix] has committed.
type matrixOracle struct {
	olderCopy  []byte // the file before lsnode started
	initial    rowSet // the rows of olderCopy
	accepted   rowSet // rows that SQLite has committed on any host since then
	synced     rowSet // accepted rows that the primary had at a successful sync
	syncedTXID string // position of the last successful sync
	foreign    bool   // a foreign database was put at the target's path
	backup     rowSet // the rows of the database that the fault has put at that path, if any
	tolerated  string // a damaged value that the cluster may accept
	lastID     int
}

// A matrixCommit is a transaction and the rows that it writes.
type matrixCommit struct {
	sql  string
	rows rowSet
}

func openSQLite(path string) *sql.DB {
	db, _ := sql.Open("sqlite3", "file:"+path+"?mode=rw&_busy_timeout=1000") // fails only for an unknown driver
	db.SetMaxOpenConns(1)
	return db
}

// execSQLite runs a script on a new connection. If that is the only one, closing it removes the WAL.
func execSQLite(path, script string) error {
	db := openSQLite(path)
	_, err := db.Exec(script)
	return errors.Join(err, db.Close())
}

func readRows(db *sql.DB) (rowSet, error) {
	rows, err := db.Query("SELECT 'ledger/' || id, v FROM ledger UNION ALL SELECT 'cold/' || id, v FROM cold")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	all := rowSet{}
	for rows.Next() {
		var key, value string
		if err := rows.Scan(&key, &value); err != nil {
			return nil, err
		}
		all[key] = value
	}
	return all, rows.Err()
}

func rowsAt(path string) (rowSet, error) {
	db := openSQLite(path)
	defer db.Close()
	return readRows(db)
}

// checkIntegrity runs SQLite's check, which also covers the pages that no query of the oracle reads.
func checkIntegrity(path string) error {
	db := openSQLite(path)
	defer db.Close()
	var result string
	if err := db.QueryRow("PRAGMA integrity_check").Scan(&result); err != nil || result == "ok" {
		return err
	}
	return fmt.Errorf("integrity_check: %s", result)
}

// checkTransitions fails if a node has left the table of its file's state machine.
func (m *matrixRun) checkTransitions() {
	for _, n := range m.hosts {
		for line := range strings.Lines(n.LogTail(1 << 20)) {
			if strings.Contains(line, "invalid transition") {
				m.t.Errorf("%s: %s", n, line)
			}
		}
	}
}

// prepare creates the tables in the first node's file, and saves that state as the older copy.
func (m *matrixRun) prepare() {
	path, script := m.path(m.Nodes[0]), matrixSchema
	for id := 1; id <= coldRows; id++ {
		script += fmt.Sprintf("INSERT INTO cold VALUES(%d, '%s');", id, coldValue(id, "first"))
	}
	testenv.Must(m.t, execSQLite(path, script))
	var err error
	m.initial, err = rowsAt(path)
	testenv.Must(m.t, err)
	m.olderCopy, err = os.ReadFile(path)
	testenv.Must(m.t, err)
	m.accepted, m.synced = rowSet{}, rowSet{}
}

func (m *matrixRun) insertRow() matrixCommit {
	m.lastID++
	value := fmt.Sprintf("row-%d-of-the-ledger", m.lastID)
	return matrixCommit{fmt.Sprintf("INSERT INTO ledger VALUES(%d, '%s')", m.lastID, value),
		rowSet{fmt.Sprint("ledger/", m.lastID): value}}
}

// updateColdRows changes one page per row, and neither page 1 nor the file's size.
func (m *matrixRun) updateColdRows(count int) matrixCommit {
	c := matrixCommit{"BEGIN;", rowSet{}}
	for id := 1; id <= count; id++ {
		c.sql += fmt.Sprintf("UPDATE cold SET v = '%s' WHERE id = %d;", coldValue(id, "later"), id)
		c.rows[fmt.Sprint("cold/", id)] = coldValue(id, "later")
	}
	c.sql += "COMMIT"
	return c
}

// tryCommit reports whether n's file accepts the commit, and records it if so.
func (m *matrixRun) tryCommit(n *testcluster.Node, c matrixCommit) bool {
	err := execSQLite(m.path(n), c.sql)
	m.t.Logf("commit of %v on %s: %v", slices.Sorted(maps.Keys(c.rows)), n, err)
	if err == nil {
		maps.Copy(m.accepted, c.rows)
	}
	return err == nil
}

// trySync reports whether n confirms a sync. If so, the accepted rows that n has before and after the sync must
// survive. Reading twice excludes a file that was replaced by the cluster's content before the sync began.
func (m *matrixRun) trySync(n *testcluster.Node, timeout time.Duration) bool {
	before, _ := rowsAt(m.path(n)) // An unreadable file has no rows to confirm.
	response, err := m.sync(n, timeout)
	if err != nil || response.Code != http.StatusOK {
		return false
	}
	after, _ := rowsAt(m.path(n))
	for key, value := range after {
		if value == before[key] && value == m.accepted[key] {
			m.synced[key] = value
		}
	}
	m.syncedTXID = response.TXID
	return true
}

// awaitWriter returns the primary once it has confirmed a sync.
func (m *matrixRun) awaitWriter() (primary *testcluster.Node) {
	m.waitUntil("a sync succeeds", func() bool {
		if primary, _ = m.PrimaryNow(m.ctx); primary != nil && m.trySync(primary, 2*time.Second) {
			return true
		}
		time.Sleep(matrixPoll)
		return false
	})
	return primary
}

func (m *matrixRun) commitAndSync() {
	m.waitUntil("a commit is synced", func() bool {
		primary := m.awaitWriter()
		return m.tryCommit(primary, m.insertRow()) && m.trySync(primary, 2*time.Second)
	})
}

func (m *matrixRun) awaitArchived() {
	m.waitUntil("the synced commits are archived", func() bool {
		s, err := m.primary().Status(m.ctx)
		return err == nil && s.Archived(testcluster.DatabaseName).TXID >= m.syncedTXID
	})
}

// valid returns an error unless rows has all synced rows, and only rows that were committed to this database.
func (o *matrixOracle) valid(rows rowSet) error {
	for key, value := range o.synced {
		if rows[key] != value {
			return fmt.Errorf("the synced row %s is %.20q", key, rows[key])
		}
	}
	for key := range o.initial {
		if rows[key] == "" {
			return fmt.Errorf("the initial row %s is missing", key)
		}
	}
	for key, value := range rows {
		if value != o.initial[key] && value != o.accepted[key] && value != o.tolerated {
			return fmt.Errorf("the row %s was never committed: %.30q", key, value)
		}
	}
	return nil
}

// awaitConverged waits until all hosts serve the database, with the same valid rows.
func (m *matrixRun) awaitConverged() {
	for attempt := 1; ; attempt++ {
		primary := m.awaitWriter()
		err := m.converged(primary)
		if err == nil {
			return
		}
		if deadline, _ := m.ctx.Deadline(); time.Until(deadline) < 10*time.Second {
			m.t.Fatalf("the replicas do not converge: %v", err)
		}
		// Damage that a spot check misses waits for the daily audit, for which this command stands in.
		if attempt%20 == 0 {
			_, _ = primary.Run(m.ctx, "verify", "--deep", "--timeout", "5s")
		}
		time.Sleep(matrixPoll)
	}
}

func (m *matrixRun) converged(primary *testcluster.Node) error {
	want, err := rowsAt(m.path(primary))
	if err != nil {
		return err
	}
	for _, n := range m.hosts {
		if s, err := n.Status(m.ctx); err != nil || !testcluster.IsPrimary(s) && !testcluster.IsFollowing(s) {
			return fmt.Errorf("%s does not serve the database: %+v, %v", n, s.Databases, err)
		}
		rows, err := rowsAt(m.path(n))
		if err == nil {
			err = errors.Join(m.valid(rows), checkIntegrity(m.path(n)))
		}
		if err == nil && !maps.Equal(rows, want) {
			err = fmt.Errorf("the rows differ from those on %s", primary)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", n, err)
		}
	}
	return nil
}

// restoreArchive restores the database to a new file, and returns its path.
func (m *matrixRun) restoreArchive(flags ...string) string {
	path := filepath.Join(m.t.TempDir(), "restored.db")
	testenv.Must(m.t, second(m.target.Exec(m.ctx, slices.Concat([]string{"restore", "--archive", m.url, "-o", path}, flags,
		[]string{testcluster.DatabaseName})...)))
	return path
}

func (m *matrixRun) checkArchive() {
	path := m.restoreArchive()
	restored, err := rowsAt(path)
	testenv.Must(m.t, errors.Join(err, checkIntegrity(path)))
	want, err := rowsAt(m.path(m.primary()))
	testenv.Must(m.t, errors.Join(err, m.valid(restored)))
	if !maps.Equal(restored, want) {
		m.t.Errorf("the archive has %d rows that differ from the primary's %d", len(restored), len(want))
	}
}

// checkBackupWins checks that all hosts and the archive have exactly the rows of a database that has replaced the file
// of a cleanly stopped single voter.
func (m *matrixRun) checkBackupWins() {
	if m.backup == nil || !m.stoppedCleanly() {
		return
	}
	replaced := *m
	replaced.matrixOracle = matrixOracle{initial: m.backup, synced: rowSet{}}
	replaced.awaitConverged()
	replaced.awaitArchived()
	replaced.checkArchive()
}

// saved returns the content of all files that lsnode has quarantined or renamed.
func (m *matrixRun) saved() (saved []byte) {
	for _, n := range m.hosts {
		quarantined, _ := filepath.Glob(filepath.Join(n.DataDir, "quarantine", "*", "*.db"))
		renamed, _ := filepath.Glob(m.path(n) + ".replaced-*")
		for _, path := range slices.Concat(quarantined, renamed) {
			content, _ := os.ReadFile(path) // An entry that is still being written has a temporary name.
			saved = append(saved, content...)
		}
	}
	return saved
}

// awaitForeignSaved waits until lsnode has saved a foreign file. No reader may open that file earlier, because
// SQLite would checkpoint the previous file's WAL into it.
func (m *matrixRun) awaitForeignSaved() {
	if m.foreign && !m.limits().fileWins {
		m.waitUntil("the foreign file is saved", func() bool {
			time.Sleep(matrixPoll)
			return bytes.Contains(m.saved(), []byte(foreignValue))
		})
	}
}

// checkNothingDropped looks for the commits that the cluster lacks in the files that lsnode has saved.
func (m *matrixRun) checkNothingDropped() {
	saved := m.saved()
	rows, err := rowsAt(m.path(m.primary()))
	testenv.Must(m.t, err)
	for key, value := range m.accepted {
		if rows[key] != value && !bytes.Contains(saved, []byte(value)) && !m.limits().unsyncedLost {
			m.t.Errorf("the commit of %s is neither in the cluster nor in quarantine", key)
		}
	}
	if m.fault.name == "nothing" && !m.othersDown && len(saved) > 0 {
		m.t.Error("a file was quarantined although nothing happened to it")
	}
}
