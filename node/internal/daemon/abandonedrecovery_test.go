package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// commitRow is like [testArchive.archiveRow], but also waits for k's destination if another one is faster.
func (k *testArchive) commitRow(n *testNode, cfg Config, row int) *testNode {
	k.t.Helper()
	n.waitServed("app")
	dbtest.SQLite(k.t, cfg.Databases[0].Path, fmt.Sprintf("INSERT INTO t VALUES(%d)", row))
	n.waitFor("an archived sync", func() bool { return n.node.Load().Archived(k.t.Context(), "app") == nil })
	n.waitFor("the row in this destination", func() bool {
		p, err := restore.Find(k.t.Context(), k.store, "app", restore.Target{})
		return err == nil && p.Position.Checksum == n.node.Load().shared.TXLog.Last("app").Checksum
	})
	return n
}

// abandonRow archives rows 1 and 2, and then replaces the host's files with an image that lacks row 2. It returns the
// abandoned epoch, and the directory with the replaced files.
func (k *testArchive) abandonRow(cfg Config) (epoch walstream.Epoch, volume string) {
	t := k.t
	home, image, volume := filepath.Dir(cfg.DataDir), filepath.Join(t.TempDir(), "image"), filepath.Join(t.TempDir(), "volume")
	dbtest.CreateTable(t, cfg.Databases[0].Path)
	k.commitRow(start(t, cfg), cfg, 1).stop()
	dbtest.Run(t, "cp", "-a", home, image)
	k.commitRow(start(t, cfg), cfg, 2).stop()
	epochs, err := restore.NewSource(k.store, "app").Epochs(t.Context())
	testenv.Must(t, err)
	testenv.Must(t, os.Rename(home, volume))
	testenv.Must(t, os.Rename(image, home))
	return slices.Max(epochs), volume
}

// The archive is encrypted and has two destinations. Each disaster recovery starts on a new host.
func TestHoldOnAbandonedCommitsOutlastsDisasterRecovery(t *testing.T) {
	testenv.Extended(t, "simulates several retention periods")
	virtualtest.Run(t, func(t *testing.T) {
		k, second, key := newTestArchive(t), newTestArchive(t), filepath.Join(t.TempDir(), "key")
		recipients, _, err := sealed.EnsureKey(key)
		testenv.Must(t, err)
		keys, err := sealed.LoadKeys(recipients, []string{key})
		testenv.Must(t, err)
		k.store, second.store = sealed.New(k.store, keys), sealed.New(second.store, keys)
		newHost := func() Config {
			cfg := k.config()
			cfg.ArchiveAlso, cfg.ArchiveRecipients, cfg.ArchiveIdentities = []string{"file://" + second.dir}, recipients, []string{key}
			cfg.ArchivePolicy.Retention, cfg.ArchivePolicy.Grace, cfg.ArchivePolicy.Snapshot = 20*time.Second, 5*time.Second, 10*time.Second
			return cfg
		}
		cfg := newHost()
		epoch, _ := k.abandonRow(cfg)
		runAndWant := func(cfg Config, held bool) *testNode {
			t.Helper()
			n := start(t, cfg)
			for row := range 3 {
				k.commitRow(n, cfg, 10+row)
				time.Sleep(cfg.ArchivePolicy.Retention)
			}
			n.wantToAccept(held)
			for _, destination := range []*testArchive{k, second} {
				if _, err := restore.Find(t.Context(), destination.store, "app", restore.Target{Epoch: epoch}); (err == nil) != held {
					t.Fatalf("a restore of the abandoned epoch from %s returns %v, want success: %t", destination.dir, err, held)
				}
			}
			return n
		}
		runAndWant(cfg, true).stop()
		n := runAndWant(newHost(), true)
		_, err = n.node.Load().accept("")
		testenv.Must(t, err)
		for _, destination := range []*testArchive{k, second} {
			_, err := destination.store.Stat(t.Context(), layout.Abandonment{Epoch: epoch, Accepted: true}.Key("app"))
			testenv.Must(t, err)
		}
		n.stop()
		runAndWant(newHost(), false)
	})
}

// The volume has the commits that the archive holds, so only the commits that were made without it stay abandoned.
func TestReturnedVolumeEndsTheHoldOnItsCommits(t *testing.T) {
	testenv.Extended(t, "restarts a node four times")
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		cfg := k.config()
		epoch, volume := k.abandonRow(cfg)
		k.runOnce(cfg, 3)
		_, err := k.store.Stat(t.Context(), layout.Abandonment{Epoch: epoch}.Key("app"))
		testenv.Must(t, err)

		home := filepath.Dir(cfg.DataDir)
		testenv.Must(t, os.RemoveAll(home))
		testenv.Must(t, os.Rename(volume, home))
		n := start(t, cfg)
		k.archiveRow(n, cfg, 4)
		if warning := n.database("app").Warning; strings.Count(warning, "--epoch") != 1 {
			t.Errorf("the warning is %q, want one epoch", warning)
		}
		_, err = k.store.Stat(t.Context(), layout.Abandonment{Epoch: epoch, Accepted: true}.Key("app"))
		testenv.Must(t, err)
	})
}
