package txlog

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"golang.org/x/sys/unix"
)

func TestOpenFsyncsNewAndRecoveredLogs(t *testing.T) {
	open := func(dir string) func() error {
		return func() error {
			l, err := Open(filepath.Join(dir, "log"), Options{})
			if err == nil {
				t.Cleanup(func() { _ = l.Close() })
			}
			return err
		}
	}
	durabletest.CheckFsyncs(t, open, ". [log]", "log/#.log", "log [#.log]")
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		crashed := t.TempDir()
		fill(t, openLog(t, crashed, Options{}), newRand(t, 1), "a", 1)
		if err := os.CopyFS(filepath.Join(dir, "log"), os.DirFS(crashed)); err != nil {
			t.Fatal(err)
		}
		return open(dir)
	}, "log/#.log", "log/#.log", "log [#.log]")
}

// failOnceFS fails the fsync or removal that counts left down to zero. Linux also reports a failed writeback only once.
type failOnceFS struct {
	fileSystem
	left atomic.Int32
}

type failOnceFile struct {
	file
	fs *failOnceFS
}

func (f *failOnceFS) try(do func() error) error {
	if f.left.Add(-1) == 0 {
		time.Sleep(time.Second) // lets other callers queue up
		return unix.EIO
	}
	return do()
}

func (f *failOnceFS) Create(name string) (file, error) {
	created, err := f.fileSystem.Create(name)
	return failOnceFile{created, f}, err
}

func (f *failOnceFS) Remove(name string) error {
	return f.try(func() error { return f.fileSystem.Remove(name) })
}

func (f *failOnceFS) SyncDir() error { return f.try(f.fileSystem.SyncDir) }
func (f failOnceFile) Sync() error   { return f.fs.try(f.file.Sync) }

func TestNoFailedFsyncIsForgotten(t *testing.T) {
	for name, c := range map[string]struct {
		steps, fatal int32 // how many fsyncs and removals there are, and how many of the first ones fail the log
		do           func(m *memLog, arm func()) error
	}{
		"sync":   {1, 1, func(m *memLog, arm func()) error { arm(); return m.Sync(m.t.Context()) }},
		"close":  {1, 1, func(m *memLog, arm func()) error { arm(); return m.Close() }},
		"void":   {1, 1, func(m *memLog, arm func()) error { arm(); return m.Void("a", m.Durable("a")) }},
		"forget": {1, 1, func(m *memLog, arm func()) error { arm(); return m.Forget("a") }},
		"trim":   {3, 1, func(m *memLog, arm func()) error { arm(); _, err := m.Trim(m.Last, 0); return err }},
		"seal": {4, 4, func(m *memLog, arm func()) error {
			arm()
			fill(m.t, m.Log, m.rnd, "a", 3)
			return m.Sync(m.t.Context())
		}},
		"roll back": {2, 2, func(m *memLog, arm func()) error {
			m.abandon(func() { synctest.Wait(); arm() })
			return m.Sync(m.t.Context())
		}},
	} {
		for step := range c.steps {
			synctest.Test(t, func(t *testing.T) {
				disk := new(failOnceFS)
				m := newMemLog(t, func(o *Options) { disk.fileSystem, o.fs = o.fs, disk })
				m.fillSynced(5)
				fill(t, m.Log, m.rnd, "a", 1)
				if err := c.do(m, func() { disk.left.Store(step + 1) }); !errors.Is(err, unix.EIO) {
					t.Errorf("%s, step %d: got %v", name, step, err)
				}
				if step < c.fatal && (m.Sync(t.Context()) == nil || m.Append(txn(m.rnd, "a", m.Last("a"), 1), nil) == nil) {
					t.Errorf("%s, step %d: the log continues", name, step)
				}
			})
		}
	}
}

func TestSyncThatWaitsBehindAFailedFsyncFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(failOnceFS)
		m := newMemLog(t, func(o *Options) { disk.fileSystem, o.fs = o.fs, disk })
		fill(t, m.Log, m.rnd, "a", 1)
		disk.left.Store(1)
		results := make(chan error, 2)
		for range 2 {
			go func() { results <- m.Sync(t.Context()) }()
			synctest.Wait()
		}
		if first, second := <-results, <-results; first == nil || second == nil || !m.Durable("a").IsZero() {
			t.Errorf("got %v and %v, durable up to %s", first, second, m.Durable("a"))
		}
	})
}

func TestCanceledSyncFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemLog(t, func(o *Options) { o.fs.(*memFS).syncTime = time.Minute })
		fill(t, m.Log, m.rnd, "a", 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := m.Sync(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}

func TestRollbackFailsTheLogUnlessItsTruncationIsDurable(t *testing.T) {
	for _, fail := range []func(*memFS, error){func(d *memFS, err error) { d.syncErr = err }, func(d *memFS, err error) { d.truncErr = err }} {
		m := newMemLog(t, func(o *Options) { o.SegmentSize = 1 << 30 })
		m.abandon(func() { fail(m.disk, unix.EIO) })
		fail(m.disk, nil)
		if err := m.Sync(t.Context()); !errors.Is(err, ErrFailed) {
			t.Errorf("got %v", err)
		}
	}
}

func TestSyncAfterARollbackCoversEarlierAppends(t *testing.T) {
	m := newMemLog(t, nil)
	want := fill(t, m.Log, m.rnd, "a", 1)[0].Post
	m.abandon(func() {})
	testenv.Must(m.t, m.Sync(t.Context()))
	if got := m.Durable("a"); got != want {
		t.Errorf("durable up to %s, want %s", got, want)
	}
}

// Without a clean close, only the mark that precedes the next append shows that the damaged transaction was durable.
func TestDamageBeforeAnEarlierFsyncIsNotATornTail(t *testing.T) {
	m := newMemLog(t, nil)
	m.fillSynced(1)
	end := m.tailLocked().end
	m.fillSynced(1)
	image := m.syncedImage()
	image.files[segmentName(1)].data[end-100]++
	if _, err := Open(t.TempDir(), Options{fs: image}); !errors.As(err, new(*CorruptError)) {
		t.Errorf("got %v", err)
	}
}

func TestTrimKeepsASegmentWhoseSuccessorHasADamagedRoster(t *testing.T) {
	m := newMemLog(t, nil)
	m.fillSynced(6)
	m.disk.files[segmentName(2)].data[m.tailLocked().begin-1]++
	if _, err := m.Trim(m.Last, 1); err == nil || m.disk.files[segmentName(1)] == nil {
		t.Errorf("the segment is gone, or no error is reported: %v", err)
	}
}

func TestOverlappingTrimsDropASegmentOnce(t *testing.T) {
	m := newMemLog(t, nil)
	all := m.fillSynced(10)
	keep := func(string) walstream.Position { return all[4].Post }
	_, err := m.Trim(func(db string) walstream.Position {
		_, err := m.Trim(keep, 0)
		testenv.Must(m.t, err)
		return keep(db)
	}, 0)
	testenv.Must(m.t, err)
	expect(t, m.Log, "a", all[4].Post, all[5:])
}

func TestAppendWaitsForTheDiskWithoutWriteBehind(t *testing.T) {
	for _, backlog := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			l, fs, all := openStalling(t)
			resume, rnd := fs.stall(), newRand(t, 2)
			all = append(all, fill(t, l, rnd, "a", backlog)...)
			l.writeBehind = func() bool { return false }
			if backlog > 0 {
				fs.resumed.Store(nil) // a new write could now overtake the stalled one
			}
			appended := make(chan []*walstream.Txn, 1)
			go func() { appended <- fill(t, l, rnd, "a", 1) }()
			time.Sleep(time.Minute)
			if len(appended) > 0 {
				t.Error("the append has returned, but a crash of the process would lose it")
			}
			resume()
			expect(t, l, "a", all[0].Pre, append(all, <-appended...))
		})
	}
}

func TestSegmentWithAnUnwrittenBacklogStaysActive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, fs, all := openStalling(t)
		resume, rnd := fs.stall(), newRand(t, 2)
		all = append(all, fill(t, l, rnd, "a", 100)...)
		fs.setFree(0)
		resume()
		synctest.Wait()
		if err := l.Append(txn(rnd, "a", l.Last("a"), 1), nil); !errors.Is(err, errUnwritten) {
			t.Errorf("got %v", err)
		}
		fs.setFree(-1)
		if err := l.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		expect(t, openLog(t, t.TempDir(), Options{fs: fs.crash()}), "a", all[0].Pre, all)
	})
}
