package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/handover"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestStopRepairsASegmentThatAwaitsItsCheck(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		cfg := k.config()
		cfg.ArchivePolicy.Compaction = []time.Duration{time.Hour}
		dbtest.CreateTable(t, cfg.Databases[0].Path)
		n := start(t, cfg)
		loseUncheckedSegment(t, k, n, cfg.Databases[0].Path)
		n.stop()
		k.wantArchived("1")
	})
}

func TestStopOfAWholeClusterRepairsASegmentThatAwaitsItsCheck(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		w := newTrio(t, func(cfg *Config) {
			cfg.Archive = k.config().Archive
			cfg.ArchivePolicy.Compaction = []time.Duration{time.Hour}
		})
		primary := w.primary()
		loseUncheckedSegment(t, k, primary.testNode, primary.path)
		for _, n := range append(w.others(primary), primary) {
			n.stop()
		}
		k.wantArchived("1")
	})
}

// loseUncheckedSegment commits a row after the archive's first check, and deletes that row's segment.
func loseUncheckedSegment(t *testing.T, k *testArchive, n *testNode, path string) {
	time.Sleep(30 * time.Second)
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(1)")
	var segments []string
	n.waitFor("a segment", func() bool {
		segments, _ = filepath.Glob(filepath.Join(k.dir, "app/*/ltx/0/*.ltx"))
		return len(segments) > 0
	})
	time.Sleep(time.Second)
	testenv.Must(t, os.Remove(segments[0]))
}

func TestLoneNodeSyncsItsLogOnceASecond(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		n, path := startPrimary(t, t.TempDir())
		d := n.node.Load().databases.Known("app")
		syncs, last := 0, d.Progress.Synced()
		for range 12 {
			dbtest.SQLite(t, path, "INSERT INTO t VALUES(1)")
			_, err := d.Flush(t.Context())
			testenv.Must(t, err)
			time.Sleep(250 * time.Millisecond)
			if synced := d.Progress.Synced(); synced != last {
				last = synced
				syncs++
			}
		}
		if syncs < 2 || syncs > 4 {
			t.Errorf("the synced position advanced %d times in 3 s, want about 3", syncs)
		}
	})
}

func TestOnlyFollowersDelayTheirIdleCheckpoints(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		primary, follower := k.config(), k.config()
		dbtest.CreateTable(t, primary.Databases[0].Path)
		n1 := start(t, primary)
		n1.waitFor("a term as primary", func() bool { return n1.state("app") == api.StatePrimary })
		follower.Name = "follower"
		follower.Peers = []string{n1.peer()}
		n2 := start(t, follower)
		n2.waitFor("a replica", func() bool { return n2.state("app") == api.StateStreaming })
		time.Sleep(10 * time.Second)
		dbtest.SQLite(t, primary.Databases[0].Path, "INSERT INTO t VALUES(zeroblob(100000))")
		checkpointed := func(cfg Config) bool {
			info, err := os.Stat(cfg.Databases[0].Path)
			testenv.Must(t, err)
			return info.Size() > 100000
		}
		time.Sleep(15 * time.Second)
		if !checkpointed(primary) {
			t.Error("the primary's file lacks the commit after 15 s")
		}
		if checkpointed(follower) {
			t.Error("the follower has checkpointed twice in 25 s")
		}
		time.Sleep(45 * time.Second)
		if !checkpointed(follower) {
			t.Error("the follower's file lacks the commit after a minute")
		}
	})
}

func TestStopFailsOnlyIfItsCheckFindsLastingDamage(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts real nodes")
	for name, damaged := range map[string]bool{"listings hang": false, "the repair is denied": true} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l := newLife(t, time.Millisecond)
			l.useArchive(false)
			h := l.addHost(Config{})
			l.repair()
			l.pass(3 * time.Second)
			time.Sleep(2 * time.Second) // for the last upload
			if damaged {
				h.readOnlyKey.Store(true)
				time.Sleep(time.Second) // for a compaction that has begun
				// Depending on the time of day, a compacted segment also has the last commit.
				last := h.node().roles.Session().Archiver.At(0).Status("app").TXID
				for _, key := range l.archive.Keys() {
					if strings.HasSuffix(key, last.String()+".ltx") {
						l.archive.Corrupt(key, nil)
					}
				}
			} else {
				l.archive.Inject(store.Fault{Kind: store.KindList, Delay: time.Hour})
			}
			p := h.process
			h.terminate()
			time.Sleep(handover.KillTimeout)
			if h.reap(); h.process != nil {
				t.Fatal("the node has missed its shutdown deadline")
			}
			if !damaged {
				testenv.Must(t, p.err)
			} else if !archiver.Unusable(p.err) {
				t.Errorf("the stop returned %v, want the archive's damage", p.err)
			}
		})
	}
}

func TestStopFailsIfKnownDamageOfAnIdleDatabaseRemains(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := newLife(t, time.Millisecond)
		l.useArchive(false)
		h := l.addHost(Config{})
		l.repair()
		l.pass(time.Second)
		time.Sleep(6 * time.Minute) // until no check is pending
		h.readOnlyKey.Store(true)
		for _, key := range l.archive.Keys() {
			if filepath.Ext(key) == ".ltx" {
				l.archive.Corrupt(key, nil)
			}
		}
		name := h.node().databases.All()[0].Name
		if _, err := h.node().roles.Session().Archiver.Test(t.Context(), name); !archiver.Unusable(err) {
			t.Fatalf("the test restore returned %v, want the archive's damage", err)
		}
		p := h.process
		h.terminate()
		time.Sleep(handover.KillTimeout)
		if h.reap(); h.process != nil {
			t.Fatal("the node has missed its shutdown deadline")
		}
		if !archiver.Unusable(p.err) {
			t.Errorf("the stop returned %v, want the archive's damage", p.err)
		}
	})
}
