package daemon

import (
	"encoding/base64"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestPowerFailureUndoesNoCommitThatHasLeftTheHost(t *testing.T) {
	testenv.Extended(t, "starts real nodes")
	for name, c := range map[string]struct {
		hosts           int
		archive, synced bool
	}{
		"one host with an archive":     {1, true, true},
		"two hosts without an archive": {2, false, true},
		"one host needs no fsync":      {1, false, false},
		"three hosts need no fsync":    {3, true, false},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l := newLife(t, time.Millisecond)
			if c.archive {
				l.useArchive(false)
			}
			for range c.hosts {
				l.addHost(Config{})
				l.repair()
			}
			l.readOnly = true // The applications would request syncs.
			l.pass(2 * time.Second)
			l.execute("CREATE TABLE unsynced(v)")
			time.Sleep(1500 * time.Millisecond)
			h := l.primary
			wal := h.path("app") + "-wal"
			content, err := os.ReadFile(wal)
			testenv.Must(t, err)
			index := dbtest.Run(t, "base64", h.path("app")+"-shm") // closing the file in this process would drop its locks
			shm, err := base64.StdEncoding.DecodeString(index)
			testenv.Must(t, err)
			lost := h.disk.discardUnsynced(diskImage{wal: content, h.path("app") + "-shm": shm}, rand.New(rand.NewPCG(1, 1)))
			if synced := lost[wal] == 0; synced != c.synced {
				t.Errorf("the WAL survives a power failure = %t, want %t", synced, c.synced)
			}
		})
	}
}

func TestSoleVoterFsyncsItsWALAndItsLogConcurrently(t *testing.T) {
	testenv.Extended(t, "starts real nodes")
	virtualtest.Run(t, func(t *testing.T) {
		l := newLife(t, time.Millisecond)
		h := l.addHost(Config{})
		l.repair()
		l.readOnly = true
		l.pass(2 * time.Second)
		syncedWAL := func() extent {
			h.disk.mu.Lock()
			defer h.disk.mu.Unlock()
			return h.disk.synced[h.path("app")+"-wal"]
		}
		before := syncedWAL()
		l.execute("CREATE TABLE confirmed(v)")
		h.disk.latency.Store(int64(100 * time.Millisecond))
		defer h.disk.latency.Store(0)
		done := make(chan error, 1)
		go func() { _, err := h.node().Sync(t.Context(), "app"); done <- err }()
		time.Sleep(50 * time.Millisecond)
		if syncedWAL() == before {
			t.Error("the WAL's fsync waits for the log's")
		}
		if len(done) > 0 {
			t.Error("the sync has not waited for the log's fsync")
		}
		testenv.Must(t, <-done)
	})
}
