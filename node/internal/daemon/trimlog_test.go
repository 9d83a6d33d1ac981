package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

func TestLogKeepsWhatIsNeeded(t *testing.T) {
	for _, c := range []struct {
		exceeded, urgent bool
		shared, want     walstream.TXID
	}{{false, false, 9, 0}, {true, false, 3, 3}, {true, false, 9, 5}, {true, true, 3, 5}, {true, true, 9, 5}} {
		if got := (logNeeds{dbtest.At(1, 5), dbtest.At(1, c.shared)}).keepAfter(c.exceeded, c.urgent); got.TXID != c.want {
			t.Errorf("%+v: keeps everything after %s", c, got)
		}
	}
	if got := (logNeeds{dbtest.At(2, 9), dbtest.At(1, 3)}).keepAfter(true, false); got != dbtest.At(1, 3) {
		t.Errorf("unarchived commits of an earlier epoch are dropped up to %s", got)
	}
}

// With the default --log-bytes, more commits than the disk can hold leave a part of it free, even if the log
// begins with commits of an unregistered database.
func TestLogDoesNotFillASmallDisk(t *testing.T) {
	t.Parallel()
	const size = 16 << 20
	data, path := testenv.Tmpfs(t, t.TempDir(), size), filepath.Join(t.TempDir(), "app.db")
	dbtest.SQLite(t, path, "CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
	other := filepath.Join(t.TempDir(), "other.db")
	dbtest.SQLite(t, other, "CREATE TABLE t(v)")
	r := start(t, Config{Name: "n1", DataDir: data, Databases: []Database{{Path: path}, {Path: other}}})
	testenv.Eventually(t, "ready", func() bool { n := r.node.Load(); return n != nil && n.readiness.Ready() == nil })
	n, app := r.node.Load(), dbtest.NewApplication(t, path)
	dbtest.NewApplication(t, other).Run("INSERT INTO t VALUES(1);")
	_, err := n.databases.Known("other").Flush(t.Context())
	testenv.Must(t, err)
	testenv.Must(t, n.registrar.Unregister(t.Context(), "other"))
	for range 40 {
		app.Run("REPLACE INTO t VALUES(1, randomblob(500000));")
		_, err := n.databases.Known("app").Flush(t.Context())
		testenv.Must(t, err)
		testenv.Eventually(t, "the log is trimmed", func() bool {
			n.upkeep.trimLog(t.Context())
			free, _ := space.Free(data)
			return free > size/8
		})
	}
}

// On a small disk, a primary's unread change log records and checkpoints commits before they are trimmed.
func TestChangeLogKeepsAheadOfTrimming(t *testing.T) {
	testenv.Extended(t, "waits for the polls of a paused change log")
	t.Parallel()
	dir := t.TempDir()
	h := newTenantHost(t, dir, "n1")
	testenv.Tmpfs(t, h.cfg.DataDir, 32<<20)
	h.start().create("app", 4096, 1)
	checkpoint := func() string {
		content, _ := os.ReadFile(filepath.Join(h.cfg.DataDir, "changes", "app", "copy.json")) // missing at first
		return string(content)
	}
	h.waitFor("the first checkpoint", func() bool { return checkpoint() != "" })
	follower := newTenantHost(t, dir, "n2")
	follower.cfg.Peers, follower.cfg.Token = []string{h.peer()}, h.token()
	follower.start().awaitRows("app", "1")
	h.waitFor("a live follower", func() bool { return len(h.node.Load().roles.LivePermanentPeers()) > 0 })
	before, app := checkpoint(), dbtest.NewApplication(t, h.path("app"))
	for range 12 {
		app.Run("UPDATE t SET a = randomblob(400000);")
		_, err := h.node.Load().databases.Known("app").Flush(t.Context())
		testenv.Must(t, err)
	}
	h.waitFor("another checkpoint", func() bool { return checkpoint() != before })
}

func TestGrowingLogEndsDeferralOfUploads(t *testing.T) {
	virtualtest.Run(t, testGrowingLogEndsDeferralOfUploads)
}

func testGrowingLogEndsDeferralOfUploads(t *testing.T) {
	h := newTenantHost(t, t.TempDir(), "n1")
	h.cfg.LogBytes, h.cfg.Changes = 4<<20, nil
	dbtest.CreateTable(t, h.path("idle"))
	h.start().create("busy", 4096, 1)
	n := h.node.Load()
	h.waitFor("the archive's report", func() bool { return len(n.cluster.State().Archive["idle"]) > 0 })
	// Present a commit to the archiver as the renewal of the last of many databases.
	archiver, idle := n.roles.Session().Archiver, n.databases.Known("idle")
	archiver.Forget("idle")
	dbtest.SQLite(t, idle.Path, "PRAGMA busy_timeout=10000; PRAGMA user_version=1")
	_, err := idle.Flush(t.Context())
	testenv.Must(t, err)
	renewal, _ := n.shared.TXLog.LastHeader("idle")
	idle.SchemaRenewal.Store(&renewal)
	for i := range 5000 {
		archiver.Database(fmt.Sprint("t", i))
	}
	archiver.Database("idle")
	archived := func() bool { return archiver.Status("idle")[0].Transactions == 0 }
	if time.Sleep(3 * housekeepingInterval); archived() {
		t.Fatal("the upload was not deferred")
	}
	dbtest.SQLite(t, h.path("busy"), "PRAGMA busy_timeout=10000; INSERT INTO t VALUES(randomblob(1500000))")
	h.waitFor("the upload", archived)
}

func TestDroppingArchivedCommitsRaisesNoWarning(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l := startPairWithArchive(t)
		l.pass(10 * time.Second)
		primary := l.primary.node()
		drop := func(n *Node, to walstream.TXID) (warned bool) {
			n.archives().CountEarlyDrops(txlog.Dropped{Database: "app", To: dbtest.At(1, to), Early: true})
			l.log.mu.Lock()
			defer l.log.mu.Unlock()
			return strings.Contains(l.log.text.String(), "dropped unarchived commits")
		}
		for range 5 { // spans several uploads, of which Raft records only some
			l.pass(time.Second)
			for _, h := range l.hosts {
				if drop(h.node(), primary.roles.Session().Archiver.Status("app")[0].TXID) {
					l.fail("%s warns of archived commits", h)
				}
			}
		}
		if !drop(primary, primary.shared.TXLog.Last("app").TXID+1) {
			l.fail("no warning of an unarchived commit")
		}
	})
}

func TestDroppingCommitsWithoutArchiveIsNotCounted(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, _ := startLife(t)
		n := l.primary.node()
		n.archives().CountEarlyDrops(txlog.Dropped{Database: "app", To: dbtest.At(1, 5), Early: true})
		if !strings.Contains(scrape(n), "\nlsnode_log_early_dropped_commits_total 0\n") {
			t.Error("the commits were counted")
		}
	})
}
