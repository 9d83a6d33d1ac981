package txlog

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
	"golang.org/x/sys/unix"
)

// flakyFS also counts and fails the operations with which Open reads and rewrites a log.
type flakyFS struct{ *failOnceFS }

type flakyFile struct{ failOnceFile }

func tryValue[T any](f *failOnceFS, do func() (T, error)) (v T, err error) {
	err = f.try(func() (err error) { v, err = do(); return err })
	return v, err
}

func (f flakyFS) List() ([]string, error) { return tryValue(f.failOnceFS, f.fileSystem.List) }

func (f flakyFS) Open(name string) (file, error) {
	return tryValue(f.failOnceFS, func() (file, error) {
		opened, err := f.fileSystem.Open(name)
		return flakyFile{failOnceFile{opened, f.failOnceFS}}, err
	})
}

func (f flakyFile) Size() (int64, error) { return tryValue(f.fs, f.file.Size) }

func (f flakyFile) Truncate(size int64) error {
	return f.fs.try(func() error { return f.file.Truncate(size) })
}

func (f flakyFile) ReadAt(b []byte, off int64) (int, error) {
	return tryValue(f.fs, func() (int, error) { return f.file.ReadAt(b, off) })
}

func (f flakyFile) WriteAt(b []byte, off int64) (int, error) {
	return tryValue(f.fs, func() (int, error) { return f.file.WriteAt(b, off) })
}

// Each operation of a recovery fails in turn. Mistaking the error for a torn write would truncate synced commits.
func TestIOErrorDuringRecoveryIsReportedAndLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemLog(t, nil)
		want := m.fillSynced(6)
		for step := range int32(100) {
			image := m.syncedImage()
			tail := image.files[segmentName(2)]
			tail.data = append(tail.data, "a torn write"...)
			image.files[segmentName(3)] = newMemFile(image, make([]byte, 512))
			disk := &failOnceFS{fileSystem: image}
			disk.left.Store(step + 1)
			l, err := Open(t.TempDir(), Options{fs: flakyFS{disk}})
			failed := disk.left.Swap(0) <= 0
			if err == nil {
				testenv.Must(m.t, l.Close())
			}
			if !failed {
				testenv.Must(m.t, err)
				return
			}
			if !errors.Is(err, unix.EIO) {
				t.Errorf("step %d: got %v", step, err)
			}
			expect(t, openLog(t, t.TempDir(), Options{fs: image}), "a", walstream.Position{}, want)
		}
		t.Error("the recovery has more steps than were tested")
	})
}

func TestSegmentWithADamagedFooterIsScanned(t *testing.T) {
	m := newMemLog(t, nil)
	want := m.fillSynced(6)
	image := m.syncedImage()
	first := image.files[segmentName(1)].data
	first[len(first)-format.FooterTail-1]++
	expect(t, openLog(t, t.TempDir(), Options{fs: image}), "a", walstream.Position{}, want)
}

// After a trim, the oldest roster is the only record of an idle database's position.
func TestDamagedOldestRosterIsReported(t *testing.T) {
	m := newMemLog(t, nil)
	m.fillSynced(6)
	_, err := m.Trim(m.Last, 0)
	testenv.Must(m.t, err)
	intact := m.syncedImage().files[segmentName(2)].data
	head, flipped := slices.Clip(intact[:format.HeadSize]), slices.Clone(intact)
	flipped[format.HeadSize+20]++
	for name, data := range map[string][]byte{
		"missing": head, "changed": flipped, "another kind of frame": format.AppendMark(head, format.Location{}),
	} {
		image := m.syncedImage()
		image.files[segmentName(2)] = newMemFile(image, data)
		l, err := Open(t.TempDir(), Options{fs: image})
		if _, ok := errors.AsType[*CorruptError](err); !ok {
			t.Errorf("%s: Open returned %v", name, err)
		}
		if err == nil {
			testenv.Must(m.t, l.Close())
		}
	}
}

func TestRecoveryIgnoresOtherFiles(t *testing.T) {
	m := newMemLog(t, nil)
	want := m.fillSynced(2)
	image := m.syncedImage()
	image.files[".notes"] = newMemFile(image, nil)
	expect(t, openLog(t, t.TempDir(), Options{fs: image}), "a", walstream.Position{}, want)
	if image.files[".notes"] == nil {
		t.Error("the file was removed")
	}
}

func TestTransactionWhoseStartWasTrimmedStillGivesThePosition(t *testing.T) {
	m := newMemLog(t, nil)
	m.fillSynced(1)
	large := txn(m.rnd, "a", m.Last("a"), 300) // two records, in the segments 1 and 2
	testenv.Must(m.t, errors.Join(m.Append(large, nil), m.Sync(t.Context())))
	image := m.syncedImage()
	delete(image.files, segmentName(1))
	if l := openLog(t, t.TempDir(), Options{fs: image}); l.First("a") != large.Post || l.Last("a") != large.Post {
		t.Errorf("the log spans %s to %s, want only %s", l.First("a"), l.Last("a"), large.Post)
	}
}

func TestTransactionThatLacksARecordIsNotRecovered(t *testing.T) {
	m := newMemLog(t, func(o *Options) { o.SegmentSize = 8 << 20 })
	want := fill(t, m.Log, m.rnd, "a", 1)
	from, size := int(m.tailLocked().end), 0
	testenv.Must(m.t, errors.Join(m.Append(txn(m.rnd, "a", m.Last("a"), 2200), nil), m.Sync(t.Context())))
	image := m.syncedImage()
	f := image.files[segmentName(1)]
	for range 2 { // finds the second record, which several more follow
		from += size
		var err error
		size, err = walstream.RecordSize(f.data[from:])
		testenv.Must(m.t, err)
	}
	f.data = slices.Delete(f.data, from, from+size)
	if got := openLog(t, t.TempDir(), Options{fs: image}).Last("a"); got != want[0].Post {
		t.Errorf("the log ends at %s, want %s", got, want[0].Post)
	}
}

// This version finds no proof of an fsync in a newer version's segment, but must not remove it as a torn write.
func TestNewestSegmentOfAnUnknownVersionIsNotRemoved(t *testing.T) {
	head := format.AppendHead(nil, format.Head{No: 1})
	binary.BigEndian.PutUint32(head[8:], 2)
	binary.BigEndian.PutUint32(head[32:], crc32.Checksum(head[:32], crc32.MakeTable(crc32.Castagnoli)))
	image := newMemFS(newRand(t, 1))
	image.files[segmentName(1)] = newMemFile(image, head)
	if _, err := Open(t.TempDir(), Options{fs: image}); !errors.Is(err, walstream.ErrVersion) {
		t.Errorf("Open returned %v", err)
	}
}

func TestTransactionThatSpansSealedSegmentsIsRecovered(t *testing.T) {
	m := newMemLog(t, nil)
	large := txn(m.rnd, "a", walstream.Position{}, 300)
	testenv.Must(m.t, errors.Join(m.Append(large, nil), m.Sync(t.Context()), m.Close()))
	expect(t, m.recovered(), "a", walstream.Position{}, []*walstream.Txn{large})
}
