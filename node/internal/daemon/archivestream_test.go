package daemon

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// During an outage of the store, a node gets a new replica and becomes primary. Its log starts after the archive's end.
func TestPrimaryArchivesCommitsFromTheLogsOfItsPeers(t *testing.T) {
	testenv.Extended(t, "starts real nodes")
	virtualtest.Run(t, func(t *testing.T) {
		l := newLife(t, time.Millisecond)
		l.useArchive(false)
		for range 3 {
			l.addHost(Config{})
		}
		l.repair()
		l.pass(3 * time.Second)
		l.archive.Inject(store.Fault{Err: os.ErrDeadlineExceeded})
		l.pass(3 * time.Second)
		h := l.hosts
		h[2].crash(true)
		l.loseFiles(h[2], l.databases...)
		h[2].start()
		l.await("a new replica", func() bool { return l.hasData(h[2]) })
		l.await("the switchover", func() bool {
			if old := l.primary; old != nil && old != h[2] {
				ended := l.background(func(ctx context.Context) { _ = old.node().cluster.Switchover(ctx, h[2].node().cluster.Self()) })
				l.await("its request", ended)
			}
			return l.primary == h[2]
		})
		n := h[2].node()
		start := n.shared.TXLog.First("app").TXID
		if report := n.roles.Session().Archiver.Status("app")[0].TXID; start <= report+1 {
			l.fail("the log starts at %d, and the archive ends at %d", start, report)
		}
		l.archive.Inject()
		l.await("uploads", func() bool { return n.roles.Session().Archiver.Status("app")[0].TXID > start })
		list, err := restore.NewSource(l.archive, "app").List(t.Context())
		if err != nil || len(list.Ranges) != 1 || len(list.Epochs[len(list.Epochs)-1].Snapshots) > 0 {
			l.fail("the archive has a gap: %+v, %v", list, err)
		}
	})
}

// heldSnapshots is a store in which the upload of a snapshot reports its start, and waits for permission to continue.
type heldSnapshots struct {
	store.Store
	started, resume chan struct{}
}

func (s heldSnapshots) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	if strings.HasPrefix(key, "big") && strings.Contains(key, "/ltx/9/") {
		select {
		case s.started <- struct{}{}:
		case <-ctx.Done():
		}
		select {
		case <-s.resume:
		case <-ctx.Done():
		}
	}
	return s.Store.Put(ctx, key, body, meta)
}

// The snapshots are streamed, because they exceed a quarter of the free space.
func TestApplicationCheckpointsDuringHungSnapshotUploads(t *testing.T) {
	testenv.Extended(t, "mounts a file system and uploads 30 MB")
	t.Parallel()
	h := newTenantHost(t, t.TempDir(), "n1")
	h.cfg.Changes = nil
	testenv.Tmpfs(t, h.cfg.DataDir, 32<<20)
	h.start().create("app", 4096, 1)
	n, held := h.node.Load(), heldSnapshots{started: make(chan struct{}), resume: make(chan struct{})}
	_, err := n.archives().WrapStore(t.Context(), func(s store.Store) store.Store { held.Store = s; return held })
	testenv.Must(t, err)
	create := func(name string) {
		dbtest.SQLite(t, h.path(name)+".new", "PRAGMA journal_mode=wal; CREATE TABLE t(v); INSERT INTO t VALUES(randomblob(10000000)), (0)")
		testenv.Must(t, os.Rename(h.path(name)+".new", h.path(name)))
	}
	writeDuringUpload := func() {
		dbtest.Within(t, held.started, "the upload")
		out := dbtest.SQLite(t, h.path("big"), "PRAGMA busy_timeout=20000; UPDATE t SET v=v+1 WHERE rowid=2; PRAGMA wal_checkpoint(TRUNCATE)")
		if !strings.HasSuffix(out, "0|0|0") {
			t.Errorf("the checkpoint reports %q", out)
		}
		held.resume <- struct{}{}
	}
	create("big")
	writeDuringUpload()
	testenv.Must(t, n.Archived(t.Context(), "big"))
	done := make(chan error, 1)
	go func() { _, err := n.Snapshot(t.Context(), "big"); done <- err }()
	writeDuringUpload()
	testenv.Must(t, <-done)
	if c, err := restore.NewSource(held.Store, "big").Check(t.Context(), 1, nil); err != nil || len(c.Problems) > 0 {
		t.Errorf("%+v, %v", c, err)
	}

	create("big2")
	dbtest.Within(t, held.started, "the upload")
	d, closed := n.databases.Known("big2"), make(chan struct{})
	testenv.Must(t, n.registrar.Unregister(t.Context(), "big2"))
	go func() { testenv.Eventually(t, "closing", func() bool { return !d.IsOpen() }); close(closed) }()
	dbtest.Within(t, closed, "closing the database")
}

// The WAL is on a small disk of its own, and the application commits more than that disk holds while the upload hangs.
func TestHungFirstSnapshotDoesNotFillTheDatabasesDisk(t *testing.T) {
	testenv.Extended(t, "mounts file systems and writes 100 MB")
	t.Parallel()
	h := newTenantHost(t, t.TempDir(), "n1")
	h.cfg.Changes, h.cfg.LogBytes = nil, 4<<20
	testenv.Tmpfs(t, h.cfg.DataDir, 36<<20) // too small to stage the snapshot
	testenv.Tmpfs(t, h.cfg.DBDir, 80<<20)
	h.start().create("app", 4096, 1)
	n, held := h.node.Load(), heldSnapshots{started: make(chan struct{}), resume: make(chan struct{})}
	_, err := n.archives().WrapStore(t.Context(), func(s store.Store) store.Store { held.Store = s; return held })
	testenv.Must(t, err)
	dbtest.SQLite(t, h.path("big")+".new", "PRAGMA journal_mode=wal; CREATE TABLE t(v); INSERT INTO t VALUES(randomblob(20000000)), (0)")
	testenv.Must(t, os.Rename(h.path("big")+".new", h.path("big")))
	dbtest.Within(t, held.started, "the upload")
	dbtest.SQLite(t, h.path("big"), "PRAGMA busy_timeout=20000; PRAGMA secure_delete=off; UPDATE t SET v=randomblob(4000000) WHERE rowid=1; VACUUM")
	for i := range 80 {
		dbtest.SQLite(t, h.path("big"), fmt.Sprintf("PRAGMA busy_timeout=20000; UPDATE t SET v=printf('%%.1000000c', char(%d)) WHERE rowid=2", '0'+i))
		if size, err := os.Stat(h.path("big") + "-wal"); err == nil && size.Size() > 35<<20 {
			time.Sleep(200 * time.Millisecond) // leaves time to notice the shortage
		}
	}
	close(held.resume)
	go func() {
		for done := t.Context().Done(); ; {
			select {
			case <-held.started:
			case <-done:
				return
			}
		}
	}()
	testenv.Eventually(t, "the snapshot", func() bool { return n.Archived(t.Context(), "big") == nil })
	if errs := h.metric(`lsnode_archive_errors_total{database="big"}`); errs != 0 {
		t.Errorf("%v uploads failed", errs)
	}
	if c, err := restore.NewSource(held.Store, "big").Check(t.Context(), 1, nil); err != nil || len(c.Problems) > 0 {
		t.Errorf("%+v, %v", c, err)
	}
}
