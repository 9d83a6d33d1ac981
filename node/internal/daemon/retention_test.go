package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/archiving/retention"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const year = 365 * 24 * time.Hour

// startLogged is like start, and also returns the node's log.
func startLogged(t *testing.T, cfg Config) (*testNode, *logBuffer) {
	t.Helper()
	log := new(logBuffer)
	cfg.Listen, cfg.HTTP, cfg.Logger = "127.0.0.1:0", "127.0.0.1:0", slog.New(slog.NewTextHandler(log, nil))
	return startWith(t, cfg), log
}

// awaitRetention waits until the node reports the given retention, with a note that contains the given text.
func (r *testNode) awaitRetention(period time.Duration, held bool, note string) {
	r.t.Helper()
	r.waitFor(fmt.Sprintf("retention %s, held %t, %q", period, held, note), func() bool {
		s := r.status().Archive.Retention
		return s != nil && s.Seconds == period.Seconds() && s.Held == held && strings.Contains(s.Note, note)
	})
}

func (k *testArchive) awaitRecord(n *testNode, period time.Duration) {
	k.t.Helper()
	n.waitFor("a record of "+period.String(), func() bool {
		r, _, err := retention.Read(k.t.Context(), k.store)
		return err == nil && r.Periods.Retention() == period
	})
}

// addOldHistory archives two epochs with snapshots from the year 2001. It returns a function that reports whether
// the first epoch's snapshot still exists.
func (k *testArchive) addOldHistory() (exists func() bool) {
	k.claim()
	k.addSnapshot("app", 1, 2, "INSERT INTO t VALUES(1)")
	path := filepath.Join(k.dir, layout.EpochFolder("app", 1, true).Key(layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: 2}))
	old := time.UnixMilli(1e12)
	manifest, err := layout.Epoch{Version: layout.Version, Cluster: k.cluster, Database: "app", Epoch: 1, Created: old, PageSize: 4096}.Encode()
	testenv.Must(k.t, errors.Join(err, os.WriteFile(filepath.Join(k.dir, layout.EpochFolder("app", 1, true).Manifest()), manifest, 0o600)))
	k.addSnapshot("app", 2, 3, "INSERT INTO t VALUES(2)")
	return func() bool {
		_, err := os.Stat(path)
		return err == nil
	}
}

// The longest retention of any member applies and is recorded. It survives that member's absence and the loss of
// all nodes. Meanwhile every surface names the setting and the node.
func TestRetentionBelongsToTheCluster(t *testing.T) {
	virtualtest.Run(t, testRetentionBelongsToTheCluster)
}

func testRetentionBelongsToTheCluster(t *testing.T) {
	k := newTestArchive(t)
	first, second := k.config(), k.config()
	first.ArchivePolicy.Retention = time.Hour
	dbtest.CreateTable(t, first.Databases[0].Path)
	n1 := start(t, first)
	k.awaitRecord(n1, time.Hour)
	second.Name, second.Peers, second.Nonvoter, second.ArchivePolicy.Retention = "n2", []string{n1.peer()}, true, year
	n2, log := startLogged(t, second)
	k.awaitRecord(n1, year)
	for _, n := range []*testNode{n1, n2} {
		n.waitFor("the metric", func() bool { return n.metric(`lsnode_setting_differs{node="n2",setting="archive-retention"}`) == 1 })
	}
	n2.waitFor("a warning", func() bool { return strings.Contains(log.String(), "setting=archive-retention nodes=n2") })
	n2.stop()
	n1.stop()

	n1 = start(t, first)
	n1.awaitRetention(year, false, "")
	if got := n1.status().Settings; fmt.Sprint(got.Unreported) != "[n2]" {
		t.Errorf("settings: %+v", got)
	}
	n1.stop()

	start(t, k.config()).awaitRetention(year, false, "")
}

func TestRecoveryWithoutRecordHoldsOldHistoryUntilRetentionIsSet(t *testing.T) {
	t.Parallel()
	for name, record := range map[string]string{"missing": "", "corrupt": "{"} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k := newTestArchive(t)
			exists := k.addOldHistory()
			if record != "" {
				testenv.Must(t, k.store.Put(t.Context(), layout.RetentionKey, store.Bytes([]byte(record)), nil))
			}
			cfg, reload := k.config(), make(chan Config)
			cfg.Reload, cfg.ArchivePolicy.Grace = reload, time.Millisecond
			n, log := startLogged(t, cfg)
			n.awaitRetention(30*24*time.Hour, true, "before the recovery")
			k.awaitRecord(n, 30*24*time.Hour)
			if r, _, err := retention.Read(t.Context(), k.store); err != nil || r.Hold <= 2 || n.metric("lsnode_archive_expiry_blocked") != 1 {
				t.Fatalf("record %+v, %v", r, err)
			}
			n.waitFor("progress", func() bool { return n.archived().TXID != "" })
			cfg.ArchivePolicy.Retention = year
			reload <- cfg
			n.awaitRetention(year, false, "")
			n.waitFor("expiry", func() bool { return !exists() })
			if !strings.Contains(log.String(), `deletes="restore points before `) {
				t.Errorf("the log does not say what expires:\n%s", log)
			}
		})
	}
}

// fullStore rejects all writes, like a store at its quota.
type fullStore struct{ store.Store }

var errFull = errors.New("quota exceeded")

func (fullStore) Put(context.Context, string, store.Body, store.Meta) error { return errFull }

func (fullStore) Replace(context.Context, string, string, []byte, store.Meta) (string, error) {
	return "", errFull
}

// A shorter retention makes room although neither the record nor cluster.json can be written.
func TestShorterRetentionAppliesInAFullStore(t *testing.T) {
	virtualtest.Run(t, testShorterRetentionAppliesInAFullStore)
}

func testShorterRetentionAppliesInAFullStore(t *testing.T) {
	k := newTestArchive(t)
	exists := k.addOldHistory()
	cfg, reload := k.config(), make(chan Config)
	cfg.Reload, cfg.ArchivePolicy = reload, policy.Policy{Retention: 200 * year, Grace: time.Millisecond}
	n := start(t, cfg)
	k.awaitRecord(n, 200*year)
	n.waitFor("progress", func() bool { return n.archived().TXID != "" })
	undo, err := n.node.Load().archives().WrapStore(t.Context(), func(st store.Store) store.Store { return fullStore{st} })
	testenv.Must(t, err)
	replica := k.config() // a new member makes the primary rewrite cluster.json before any other write
	replica.Name, replica.Peers, replica.Nonvoter = "n2", []string{n.peer()}, true
	start(t, replica)
	n.waitFor("a failed write", func() bool { return strings.Contains(n.status().Archive.Reason, errFull.Error()) })
	if !exists() {
		t.Fatal("history expired within the retention")
	}
	cfg.ArchivePolicy.Retention = year
	reload <- cfg
	n.waitFor("expiry", func() bool { return !exists() })
	n.awaitRetention(year, false, "not recorded")
	undo()
}

// A node vouches for its destination only while it finds the primary's uploads there. A copy of the archive has
// the right owner and epoch, but falls behind.
func TestFollowerDetectsThatPrimaryArchivesElsewhere(t *testing.T) {
	virtualtest.Run(t, testFollowerDetectsThatPrimaryArchivesElsewhere)
}

func testFollowerDetectsThatPrimaryArchivesElsewhere(t *testing.T) {
	k := newTestArchive(t)
	first := k.config()
	dbtest.CreateTable(t, first.Databases[0].Path)
	n1 := start(t, first)
	n1.waitFor("an archive", func() bool { return n1.status().Archive.State == api.ArchiveOK && n1.archived().TXID != "" })
	copied := filepath.Join(t.TempDir(), "copy")
	_ = exec.Command("cp", "-a", k.dir, copied).Run() // temporary files may vanish meanwhile
	join := func(name, dir string) (*testNode, *logBuffer) {
		cfg := k.config()
		cfg.Name, cfg.Peers, cfg.Nonvoter, cfg.Archive = name, []string{n1.peer()}, true, "file://"+dir
		return startLogged(t, cfg)
	}
	same, _ := join("same", k.dir)
	stale, _ := join("stale", copied)
	typo, log := join("typo", t.TempDir())
	stale.waitFor("trust in a current copy", func() bool { return stale.status().Archive.State == api.ArchiveOK })
	dbtest.SQLite(t, first.Databases[0].Path, "INSERT INTO t VALUES(1)")
	for _, n := range []*testNode{stale, typo} {
		n.waitFor("a mismatch", func() bool { return n.status().Archive.State == api.ArchiveFailing })
		if db := n.archived(); db.TXID != "" || db.ProvenAt != "" {
			t.Errorf("the progress of another archive is shown: %+v", db)
		}
	}
	typo.waitFor("a warning", func() bool { return strings.Contains(log.String(), "not the one that the primary writes to") })
	same.waitFor("trust in the shared archive", func() bool { return same.status().Archive.State == api.ArchiveOK })
}
