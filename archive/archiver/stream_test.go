package archiver

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// ReadCurrent is the world's [Config.ReadCurrent].
func (w *world) ReadCurrent(_ context.Context, db string, after walstream.Position, _, first uint32,
	dst []byte) (count uint32, written []uint32, until walstream.Position, err error) {
	w.content.Lock()
	defer w.content.Unlock()
	for ; first+count <= w.count && int(count)*testPageSize < len(dst); count++ {
		copy(dst[count*testPageSize:], w.pages[first+count])
	}
	if w.rotten {
		dst[7]++
	}
	written, err = w.log.Written(db, after, w.pos)
	return count, written, w.pos, err
}

// OpenWatched is the world's [Config.OpenWatched].
func (w *world) OpenWatched(ctx context.Context, db string) (*Source, func() (bool, bool, error), error) {
	src, err := w.Open(ctx, db)
	w.reading.Add(1)
	src.Close = func() error { w.reading.Add(-1); return nil }
	return src, func() (bool, bool, error) {
		if w.closing.Load() {
			return false, false, errTest
		}
		return false, w.checkpointWaits.Load(), nil
	}, err
}

// write logs a transaction that sets the pages from first to last, and extends the database to them.
func (w *world) write(first, last uint32) {
	w.content.Lock()
	defer w.content.Unlock()
	for no := first; no <= last; no++ {
		w.set(no)
	}
	pre := w.pos
	w.count, w.pos = max(w.count, last), walstream.Position{Epoch: w.epoch, TXID: pre.TXID + 1, Checksum: w.sum()}
	w.append(&walstream.Txn{
		Header: walstream.Header{Database: testDB, Kind: walstream.KindPages, PageSize: w.pageSize, PageCount: w.count, Time: now(), Pre: pre, Post: w.pos},
		Pages: func(yield func(walstream.Page, error) bool) {
			for no := first; no <= last && yield(walstream.Page{No: no, Data: w.pages[no]}, nil); no++ {
			}
		},
	})
	w.remember()
}

// slowSnapshots is a store in which the upload of a snapshot waits a minute before it reads the body.
type slowSnapshots struct{ store.Store }

func (s slowSnapshots) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	if strings.Contains(key, "/0009/") || strings.Contains(key, "/0008/") {
		select {
		case <-time.After(time.Minute):
		case <-ctx.Done():
		}
	}
	return s.Store.Put(ctx, key, body, meta)
}

// streamSlowly starts a term in which nothing is staged and snapshots are slow.
func (w *world) streamSlowly(p Policy) {
	w.streams, w.wrap = true, func(s store.Store) store.Store { return slowSnapshots{s} }
	w.newTerm(p)
}

func (w *world) wantIntact(snapshots int) {
	w.t.Helper()
	w.wantRestored(restore.Target{}, w.pos.TXID)
	if n, errs, all := w.eventCount(KindSnapshot), w.eventCount(KindError), w.problems(); n != snapshots || errs > 0 || all != nil {
		w.t.Errorf("%d snapshots, want %d; %d errors; problems: %v", n, snapshots, errs, all)
	}
}

// The database changes, grows and shrinks between the two passes over each file.
func TestStreamedSnapshotsAndCompactionsOfBusyDatabase(t *testing.T) {
	t.Parallel()
	for name, keys := range map[string]*sealed.Keys{"plain": nil, "encrypted": newKey(t).keys(t)} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				p := testPolicy()
				w.sealKeys, p.Snapshot = keys, time.Minute
				w.streamSlowly(p)
				w.run(5*time.Minute+30*time.Second, 4*time.Second)
				if w.wantIntact(3); w.opened() != 1 || w.eventCount(KindCompaction) == 0 {
					t.Errorf("%d long reads, %d compactions", w.opened(), w.eventCount(KindCompaction))
				}
			})
		})
	}
}

// The renewal deletes the old snapshot before it uploads the new one for the second time.
func TestRenewalSurvivesCommitBetweenItsUploads(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		p := testPolicy()
		p.Snapshot, p.Retention = time.Hour, time.Hour
		w.streamSlowly(p)
		time.Sleep(time.Minute + time.Hour + 30*time.Second)
		w.write(2, 3)
		time.Sleep(2 * time.Minute)
		w.wantIntact(2)
	})
}

func TestDailySnapshotsOfQuietDatabaseDownloadLessThanItsSize(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		p := testPolicy()
		p.Test = -1
		w.write(5, 1000)
		w.newTerm(p)
		time.Sleep(time.Hour)
		w.downloaded.Store(0)
		for range 30 {
			w.write(2, 3)
			time.Sleep(24 * time.Hour)
		}
		if got := w.downloaded.Load(); got > 1000*testPageSize {
			t.Errorf("downloaded %d bytes", got)
		}
		w.wantIntact(31)
	})
}

func TestSnapshotDoesNotCopyLocalCorruption(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.rotten = true
		w.newTerm(testPolicy())
		w.run(10*time.Second, time.Second)
		if _, err := w.archiver.Snapshot(w.t.Context(), testDB); err != nil {
			t.Error(err)
		}
		w.wantIntact(2)
	})
}

func TestRequestedSnapshotReplacesItsDamagedTwin(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		time.Sleep(time.Minute)
		keys := w.store.Keys()
		key := keys[slices.IndexFunc(keys, func(k string) bool { return strings.Contains(k, "/0009/") })]
		r, o, _ := w.store.Get(w.t.Context(), key, 0, -1)
		b := make([]byte, o.Size)
		_, _ = r.Read(b)
		b[len(b)/2]++
		w.store.Corrupt(key, b)
		if _, err := w.archiver.Snapshot(w.t.Context(), testDB); err != nil {
			t.Error(err)
		}
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
}

func TestFirstSnapshotEndsItsReadTransactionOnDemand(t *testing.T) {
	t.Parallel()
	for name, demand := range map[string]func(*world){
		"checkpoint": func(w *world) { w.checkpointWaits.Store(true) },
		"close":      func(w *world) { w.closing.Store(true) },
		"stop":       (*world).stop,
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.streamSlowly(testPolicy())
				if time.Sleep(10 * time.Second); w.reading.Load() != 1 {
					t.Fatal("the snapshot is not streamed")
				}
				demand(w)
				if time.Sleep(time.Second); w.reading.Load() != 0 {
					t.Error("the transaction is still open")
				}
				time.Sleep(50*time.Second + time.Second/2)
				switch name {
				case "checkpoint":
					w.wantIntact(1)
				case "close":
					if err := w.archiver.Status(testDB).Err; !errors.Is(err, errTest) {
						t.Errorf("status: %v", err)
					}
				}
			})
		})
	}
}

func TestChooseRelief(t *testing.T) {
	for _, c := range []struct {
		strained, waits bool
		freeMB          int64
		want            relief
	}{
		{false, false, 5000, keepReading}, {true, false, 5000, stageFile}, {false, true, 5000, stageFile},
		{true, false, 1500, keepReading}, {false, true, 1500, giveUp},
	} {
		if got := chooseRelief(c.strained, c.waits, 1000<<20, c.freeMB<<20); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestLargeTransactionIsStreamedAsItsOwnSegment(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "logs 16 MB")
	inWorld(t, func(w *world) {
		var staged atomic.Bool
		w.streams, w.wrap = true, func(s store.Store) store.Store { return stagingSpy{s, &staged} }
		w.newTerm(testPolicy())
		time.Sleep(5 * time.Second)
		w.write(1, 2)
		w.write(3, largeTxn/testPageSize+10)
		w.write(2, 3)
		time.Sleep(5 * time.Second)
		if w.wantRestored(restore.Target{}, w.pos.TXID); w.eventCount(KindSegment) != 3 || staged.Load() {
			t.Errorf("staged: %v\n%s", staged.Load(), w.keys())
		}
	})
}

// stagingSpy is a store that notes whether a large upload comes from a temporary file.
type stagingSpy struct {
	store.Store
	staged *atomic.Bool
}

func (s stagingSpy) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	if b, ok := body.(ltxBody); ok && b.Size() > 1<<20 {
		f, ok := b.Body.(interface{ Staged() bool })
		s.staged.Store(!ok || f.Staged())
	}
	return s.Store.Put(ctx, key, body, meta)
}
