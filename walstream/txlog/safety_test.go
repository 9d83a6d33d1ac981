package txlog

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// memLog is a log in memory whose segments hold four small transactions each. Unlike TestCrash, its tests choose the
// worst moment and the worst outcome of a crash.
type memLog struct {
	*Log
	t    *testing.T
	rnd  *rand.Rand
	disk *memFS
}

func newMemLog(t *testing.T, change func(*Options)) *memLog {
	m := &memLog{t: t, rnd: newRand(t, 1)}
	m.disk = newMemFS(m.rnd)
	o := Options{SegmentSize: 4 << 10, fs: m.disk}
	if change != nil {
		change(&o)
	}
	m.Log = openLog(t, t.TempDir(), o)
	return m
}

// fillSynced appends n transactions of the database "a" and syncs them.
func (m *memLog) fillSynced(n int) []*walstream.Txn {
	m.t.Helper()
	all := fill(m.t, m.Log, m.rnd, "a", n)
	testenv.Must(m.t, m.Sync(m.t.Context()))
	return all
}

// syncedImage returns the disk after a crash that loses every unsynced write.
func (m *memLog) syncedImage() *memFS {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	image := newMemFS(m.rnd)
	for name, f := range m.disk.durable {
		image.files[name] = newMemFile(image, f.synced)
	}
	return image
}

func (m *memLog) recovered() *Log { return openLog(m.t, m.t.TempDir(), Options{fs: m.syncedImage()}) }

// appendLarge appends a transaction of several records, and calls during between them. An error from during abandons
// the transaction.
func (m *memLog) appendLarge(during func() error) (*walstream.Txn, error) {
	x := txn(m.rnd, "a", m.Last("a"), 1200)
	_, err := m.AppendStream(&x.Header, func(yield func(walstream.Page, error) bool) {
		for p, err := range x.Pages {
			if p.No == 1190 {
				err = during()
			}
			if !yield(p, err) || err != nil {
				return
			}
		}
	})
	return x, err
}

// abandon calls during in the middle of a large transaction, which then fails.
func (m *memLog) abandon(during func()) {
	m.t.Helper()
	if _, err := m.appendLarge(func() error { during(); return errBroken }); !errors.Is(err, errBroken) {
		m.t.Fatal(err)
	}
}

func TestSyncCoversNewSegments(t *testing.T) {
	m := newMemLog(t, nil)
	want := m.fillSynced(10)
	expect(t, m.recovered(), "a", walstream.Position{}, want)
}

func TestAppendDuringFsyncNeedsAnotherSync(t *testing.T) {
	var m *memLog
	var late *walstream.Txn
	var once sync.Once
	m = newMemLog(t, func(o *Options) {
		o.Synced = func(time.Duration) { once.Do(func() { late = fill(t, m.Log, m.rnd, "a", 1)[0] }) }
	})
	first := m.fillSynced(1)[0]
	if got := m.Durable("a"); got != first.Post {
		t.Errorf("durable up to %s, but the fsync covered %s", got, first.Post)
	}
	testenv.Must(m.t, m.Sync(t.Context()))
	if got := m.Durable("a"); got != late.Post {
		t.Errorf("durable up to %s after the second sync, want %s", got, late.Post)
	}
	expect(t, m.recovered(), "a", walstream.Position{}, []*walstream.Txn{first, late})
}

// footerCheckingFS fails a test if a footer is written before the records that it describes are durable.
type footerCheckingFS struct {
	*memFS
	t *testing.T
}

type footerCheckingFile struct {
	*memFile
	t *testing.T
}

func (c footerCheckingFS) Create(name string) (file, error) {
	f, err := c.memFS.Create(name)
	if err != nil {
		return nil, err
	}
	return footerCheckingFile{f.(*memFile), c.t}, nil
}

func (f footerCheckingFile) WriteAt(b []byte, off int64) (int, error) {
	if len(b) >= format.FooterTail {
		_, _, _, err := format.ParseFooterTail(b[len(b)-format.FooterTail:], off+int64(len(b)))
		f.fs.mu.Lock()
		if err == nil && !slices.Equal(paddedRange(f.synced, 0, int(off)), f.data[:off]) {
			f.t.Error("a footer was written after unsynced records")
		}
		f.fs.mu.Unlock()
	}
	return f.memFile.WriteAt(b, off)
}

// Recovery trusts a footer without reading the records.
func TestRecordsAreSyncedBeforeFooter(t *testing.T) {
	newMemLog(t, func(o *Options) { o.fs = footerCheckingFS{o.fs.(*memFS), t} }).fillSynced(10)
}

func TestVoidAndForgetAreDurableOnReturn(t *testing.T) {
	m := newMemLog(t, nil)
	all := m.fillSynced(3)
	testenv.Must(m.t, m.Void("a", all[0].Post))
	expect(t, m.recovered(), "a", walstream.Position{}, all[:1])
	testenv.Must(m.t, m.Forget("a"))
	if last := m.recovered().Last("a"); !last.IsZero() {
		t.Errorf("a forgotten database is at %s after a crash", last)
	}
}

func TestAbandonedTransactionSparesInterleavedOnes(t *testing.T) {
	m := newMemLog(t, nil)
	var other []*walstream.Txn
	m.abandon(func() { other = fill(t, m.Log, m.rnd, "b", 1) })
	testenv.Must(m.t, m.Sync(t.Context()))
	expect(t, m.recovered(), "b", walstream.Position{}, other)
}

// The sync seals the segment in which the abandoned transaction starts.
func TestSegmentIsReusedAfterRollbackOfSyncedRecords(t *testing.T) {
	m := newMemLog(t, nil)
	want := m.fillSynced(1)
	m.abandon(func() { testenv.Must(m.t, m.Sync(t.Context())) })
	end := format.Location{Seg: m.tailLocked().no, Off: m.tailLocked().end}
	if end.Before(m.mu.durable) {
		t.Errorf("the log ends at %v, but is durable up to %v", end, m.mu.durable)
	}
	if size := len(m.syncedImage().files[segmentName(end.Seg)].data); int64(size) > end.Off {
		t.Errorf("a crash could mix %d removed bytes with later appends", int64(size)-end.Off)
	}
	want = append(want, m.fillSynced(10)...)
	expect(t, m.recovered(), "a", walstream.Position{}, want)
}

// Otherwise a crash could keep a later removal and undo an earlier one, which leaves a gap.
func TestTrimSyncsDirectory(t *testing.T) {
	m := newMemLog(t, nil)
	m.fillSynced(10)
	_, err := m.Trim(m.Last, 0)
	testenv.Must(m.t, err)
	if names := slices.Collect(maps.Keys(m.syncedImage().files)); len(names) != 1 {
		t.Errorf("segments after a crash: %q", names)
	}
}

func TestTrimSparesTransactionInProgress(t *testing.T) {
	m := newMemLog(t, nil)
	x, err := m.appendLarge(func() error { _, err := m.Trim(m.Last, 1); return err })
	testenv.Must(m.t, err)
	expect(t, m.Log, "a", walstream.Position{}, []*walstream.Txn{x})
}

// removalHook is a file system that calls a function before it removes a file.
type removalHook struct {
	fileSystem
	before func()
}

func (h removalHook) Remove(name string) error {
	h.before()
	return h.fileSystem.Remove(name)
}

// A full disk both fails the transaction and causes a trim.
func TestTrimSparesTransactionUntilItsRollbackHasEnded(t *testing.T) {
	m := newMemLog(t, nil)
	removals := 0
	m.fs = removalHook{m.fs, func() {
		if removals++; m.Exceeds(1) {
			t.Error("Trim may delete the segment that the rollback is about to truncate")
		}
	}}
	m.abandon(func() {})
	if removals == 0 {
		t.Error("the rollback has removed no segment")
	}
}

// No mark frame shows that the damaged data was durable, and truncating it would silently drop synced commits.
func TestDamageThatNoCrashExplainsIsReported(t *testing.T) {
	for name, damage := range map[string]func(*memLog) *memFS{
		"segment missing before a sealed one": func(m *memLog) *memFS {
			m.fillSynced(14)
			image := m.syncedImage()
			delete(image.files, segmentName(2))
			return image
		},
		"segment with the content of another": func(m *memLog) *memFS {
			m.fillSynced(14)
			image := m.syncedImage()
			image.files[segmentName(2)] = newMemFile(image, image.files[segmentName(1)].data)
			return image
		},
		"only segment emptied after a trim": func(m *memLog) *memFS {
			m.fillSynced(6)
			_, err := m.Trim(m.Last, 0)
			testenv.Must(m.t, err)
			image := m.syncedImage()
			image.files[segmentName(2)].data = nil
			return image
		},
		"transaction missing between intact ones": func(m *memLog) *memFS {
			fill(m.t, m.Log, m.rnd, "a", 1)
			from := m.tailLocked().end
			fill(m.t, m.Log, m.rnd, "a", 1)
			to := m.tailLocked().end
			m.fillSynced(1)
			image := m.syncedImage()
			f := image.files[segmentName(1)]
			f.data = slices.Delete(f.data, int(from), int(to))
			return image
		},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := Open(t.TempDir(), Options{fs: damage(newMemLog(t, nil))})
			if _, ok := errors.AsType[*CorruptError](err); !ok {
				t.Errorf("Open returned %v", err)
			}
			if err == nil {
				_ = l.Close()
			}
		})
	}
}

// The crash cuts a full segment between two records, and keeps the next segment.
func TestRecoveryEndsAtSegmentThatLostItsTail(t *testing.T) {
	m := newMemLog(t, nil)
	want := fill(t, m.Log, m.rnd, "a", 2)
	end := m.tailLocked().end
	m.fillSynced(4)
	image := m.syncedImage()
	first := image.files[segmentName(1)]
	image.files[segmentName(1)] = newMemFile(image, first.data[:end])
	expect(t, openLog(t, t.TempDir(), Options{fs: image}), "a", walstream.Position{}, want)
}

func TestReaderSkipsTransactionsVoidedMeanwhile(t *testing.T) {
	m := newMemLog(t, nil)
	all := m.fillSynced(3)
	for x, err := range m.Since("a", walstream.Position{}) {
		if testenv.Must(m.t, err); x.Post != all[0].Post {
			t.Fatalf("read %s after it was discarded", x.Post)
		}
		testenv.Must(m.t, m.Void("a", x.Post))
	}
}

func TestWrittenRejectsEndOutsideLog(t *testing.T) {
	m := newMemLog(t, nil)
	all := m.fillSynced(3)
	diverged, future := all[1].Post, all[2].Post
	diverged.Checksum++
	future.TXID++
	for _, until := range []walstream.Position{diverged, future} {
		if pages, err := m.Written("a", all[0].Post, until); !errors.Is(err, ErrNotOnTimeline) {
			t.Errorf("up to %s: pages %v, %v", until, pages, err)
		}
	}
}
