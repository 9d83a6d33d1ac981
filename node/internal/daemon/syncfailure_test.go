package daemon

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// lifeWithUnsyncedCommit returns an idle cluster of the given size, whose primary has logged a commit that no sync covers.
func lifeWithUnsyncedCommit(t *testing.T, hosts int) *life {
	testenv.Extended(t, "starts real nodes")
	l := newLife(t, time.Millisecond)
	for range hosts {
		l.addHost(Config{})
		l.repair()
	}
	l.readOnly = true // The applications would request syncs.
	l.pass(2 * time.Second)
	l.execute("CREATE TABLE unsynced(v)")
	_, err := l.primary.node().databases.Known("app").Flush(t.Context())
	testenv.Must(t, err)
	synctest.Wait()
	return l
}

// breakFsync makes the fsyncs of a file fail until repair is called. The file reads as empty meanwhile.
func breakFsync(t *testing.T, f *os.File) (repair func()) {
	null, err := os.Open(os.DevNull)
	testenv.Must(t, err)
	defer null.Close()
	fd := int(f.Fd())
	saved, err := unix.Dup(fd)
	testenv.Must(t, err)
	testenv.Must(t, unix.Dup3(int(null.Fd()), fd, unix.O_CLOEXEC))
	return func() { testenv.Must(t, errors.Join(unix.Dup3(saved, fd, unix.O_CLOEXEC), unix.Close(saved))) }
}

// A sole voter restarts from its database files, so an fsync of its log alone proves nothing.
func TestSoleVoterConfirmsNoSyncIfItsWALCannotBeFsynced(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		n := lifeWithUnsyncedCommit(t, 1).primary.node()
		defer breakFsync(t, n.databases.Known("app").File.Wal())()
		if _, err := n.Sync(t.Context(), "app"); !errors.Is(err, unix.EINVAL) {
			t.Errorf("Sync() = %v, want %v", err, unix.EINVAL)
		}
	})
}

// With three voters, a sync covers only the logs. The files must catch up before they can override the log.
func TestNodeMayBeTheSoleVoterOnlyAfterAnFsyncOfItsFiles(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := lifeWithUnsyncedCommit(t, 3).primary
		n := h.node()
		wal := n.databases.Known("app").File.Wal()
		if !n.confirmer.MayBeSole() {
			t.Error("MayBeSole() = false on a healthy disk")
		}
		h.disk.mu.Lock()
		synced := h.disk.synced[wal.Name()]
		h.disk.mu.Unlock()
		if written := walExtent(wal); synced != written {
			t.Errorf("the WAL is durable up to %v, want %v", synced, written)
		}

		defer breakFsync(t, wal)()
		if n.confirmer.MayBeSole() {
			t.Error("MayBeSole() = true although the fsync has failed")
		}
	})
}

// The first sync runs, the second leads the next batch, and the third only waits for the second.
func TestIsolatedPrimaryFailsEverySyncOfABatch(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := lifeWithUnsyncedCommit(t, 3)
		n, primary := l.primary.node(), []*lifeHost{l.primary}
		others := l.where(func(h *lifeHost) bool { return h != l.primary })
		l.cut(primary, others)
		l.cut(others, primary)
		var first, second error
		firstEnded := l.background(func(ctx context.Context) { _, first = n.Sync(ctx, "app") })
		synctest.Wait()
		secondEnded := l.background(func(ctx context.Context) { _, second = n.Sync(ctx, "app") })
		synctest.Wait()
		if _, err := n.Sync(expiringIn(t, time.Microsecond), "app"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the sync that times out returns %v, want %v", err, context.DeadlineExceeded)
		}
		l.await("the end of the syncs", func() bool { return firstEnded() && secondEnded() })
		// A retry could succeed on a new primary that lacks the commit.
		if !errors.Is(first, api.ErrUnconfirmed) || !errors.Is(second, api.ErrUnconfirmed) {
			t.Errorf("the other syncs return %v and %v, want %v", first, second, api.ErrUnconfirmed)
		}
	})
}
