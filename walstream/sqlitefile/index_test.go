package sqlitefile_test

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// The wal-index describes the same frames as the WAL that SQLite wrote. This also holds when the wal-index
// spans several blocks, and after a WAL restart.
func TestIndexAgreesWithWAL(t *testing.T) {
	testenv.Extended(t, "is slow")
	for size, rows := range map[string]int{"512": 6000, "4096": 6000, "65536": 300} {
		t.Run(size, func(t *testing.T) {
			f := openFiles(t, size)
			checkWAL(t, f)
			f.exec(t, fmt.Sprintf(`with recursive n(i) as (select 1 union all select i+1 from n where i<%d)
				insert into t select i, zeroblob(%s*3/4) from n`, rows, size))
			checkWAL(t, f)
			f.exec(t, "pragma wal_checkpoint(restart)", "insert into t values(7000,'after restart')")
			checkWAL(t, f)
			if h, _ := f.index.Header(); h.MaxFrame > 10 {
				t.Fatalf("the WAL has not restarted: %+v", h)
			}
		})
	}
}

// checkWAL reads every committed frame of the WAL and checks that the wal-index agrees with it.
func checkWAL(t *testing.T, f *files) {
	t.Helper()
	h, ok := f.index.Header()
	if !ok {
		t.Fatal("inconsistent header while no one writes")
	}
	buf := make([]byte, sqlitefile.WALHeaderSize)
	if _, err := f.wal.ReadAt(buf, 0); err != nil {
		t.Fatal(err)
	}
	wh, err := sqlitefile.ParseWALHeader(buf)
	if err != nil {
		t.Fatal(err)
	}
	if wh.Salt != h.Salt || wh.PageSize != h.PageSize || wh.BigEndian != h.BigEndian {
		t.Fatalf("WAL header %+v, index header %+v", wh, h)
	}
	again, ck := wh.Append(nil)
	if string(again) != string(buf) || ck != wh.Cksum {
		t.Fatalf("WAL header does not round-trip: %x, %x", buf, again)
	}
	newest := make(map[uint32]uint32)
	prev, frame := wh.Cksum, make([]byte, sqlitefile.FrameHeaderSize+wh.PageSize)
	for i := uint32(1); i <= h.MaxFrame; i++ {
		if _, err := f.wal.ReadAt(frame, sqlitefile.FrameOffset(i, wh.PageSize)); err != nil {
			t.Fatal(err)
		}
		fh := sqlitefile.ParseFrameHeader(frame)
		if want := fh.Next(wh.BigEndian, prev, frame[sqlitefile.FrameHeaderSize:]); want != fh.Cksum || fh.Salt != wh.Salt {
			t.Fatalf("frame %d: %+v, checksum should be %x", i, fh, want)
		}
		if got := f.index.PageNo(i); got != fh.PageNo {
			t.Fatalf("frame %d holds page %d, the index says %d", i, fh.PageNo, got)
		}
		newest[fh.PageNo], prev = i, fh.Cksum
	}
	if prev != h.Cksum {
		t.Fatalf("checksum of the last frame %x, the index says %x", prev, h.Cksum)
	}
	for page := uint32(1); page <= h.PageCount+1; page++ {
		if got, err := f.index.Lookup(page, h.MaxFrame); err != nil || got != newest[page] {
			t.Fatalf("page %d: newest frame %d, looked up %d, %v", page, newest[page], got, err)
		}
	}
}

func TestIndexMarks(t *testing.T) {
	f := openFiles(t, "4096", "insert into t values(1,1)")
	h, _ := f.index.Header()
	if n := f.index.Backfill(); n != 0 {
		t.Fatalf("backfill %d", n)
	}
	f.exec(t, "begin", "select * from t")
	if pid, held, err := sqlitefile.Holder(f.shm, sqlitefile.LockRead(1)); err != nil || !held || pid <= 0 {
		t.Fatalf("a reader must hold a POSIX lock: %d %v %v", pid, held, err)
	}
	if m, ok := f.index.ReadMark(1); !ok || m != h.MaxFrame {
		t.Fatalf("read mark 1 is %d, %v; header %+v", m, ok, h)
	}
	if _, ok := f.index.ReadMark(4); ok {
		t.Fatal("read mark 4 in use")
	}
	f.exec(t, "commit", "pragma wal_checkpoint")
	if n := f.index.Backfill(); n != h.MaxFrame {
		t.Fatalf("backfill %d after a checkpoint of %d", n, h.MaxFrame)
	}
	if _, err := f.conn.ExecContext(context.Background(), "select 1"); err != nil {
		t.Fatal(err)
	}
}

func TestIndexOfEmptyFile(t *testing.T) {
	f := openFiles(t, "512")
	if _, err := f.index.Lookup(1, 1<<30); err == nil {
		t.Fatal("a frame beyond the index was looked up without error")
	}
	if no := f.index.PageNo(1 << 31); no != 0 {
		t.Fatalf("page %d beyond the index", no)
	}
}

// A concurrent reader always finds the newest committed frame while the writer grows the memory-mapped
// wal-index.
func TestIndexGrowsBesideReaders(t *testing.T) {
	f := openFiles(t, "512")
	w := f.writer(t)
	page := make([]byte, 512)
	if err := w.ReadPage(1, page); err != nil {
		t.Fatal(err)
	}
	var lookups atomic.Int64
	failed, stop := make(chan error, 1), make(chan struct{})
	reader := func() {
		for {
			select {
			case <-stop:
				failed <- nil
				return
			default:
			}
			h, ok := f.index.Header()
			if !ok {
				continue
			}
			// The writer writes only page 1, so the lookup must return the last committed frame.
			if frame, err := f.index.Lookup(1, h.MaxFrame); err != nil || frame != h.MaxFrame {
				failed <- fmt.Errorf("the newest of %d frames is said to be %d, %v", h.MaxFrame, frame, err)
				return
			}
			lookups.Add(1)
		}
	}
	for _, frames := range []int{1, 4000, 4000, 4000, 4000, 4000} {
		for i := range frames {
			if err := w.Page(1, page); err != nil {
				t.Fatal(err)
			}
			if i%1000 != 999 {
				continue
			}
			for n := lookups.Load(); lookups.Load() == n && len(failed) == 0; { // wait for the reader to make progress
				runtime.Gosched()
			}
		}
		if _, err := w.Commit(2, false); err != nil {
			t.Fatal(err)
		}
		if frames == 1 {
			go reader()
		}
	}
	close(stop)
	if err := <-failed; err != nil {
		t.Fatal(err)
	}
	if h, ok := f.index.Header(); !ok || h.MaxFrame < 20000 {
		t.Errorf("the index has not grown: %+v", h)
	}
}
