package sqlitefile_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// dropTail commits a row that grows the database, removes the checksum of its first frame, and lets recovery drop it.
func (f *files) dropTail(t *testing.T) (all sqlitefile.Files, tail []sqlitefile.FrameHeader) {
	before, _ := f.index.Header()
	f.exec(t, "INSERT INTO t(v) VALUES(zeroblob(9000))")
	after, _ := f.index.Header()
	_, unsealErr := f.wal.WriteAt(make([]byte, 16), sqlitefile.FrameOffset(before.MaxFrame+1, 4096)+8)
	_, tearErr := f.shm.WriteAt([]byte("torn"), 8)
	if err := errors.Join(unsealErr, tearErr); err != nil {
		t.Fatal(err)
	}
	f.exec(t, "SELECT * FROM t")
	for no := before.MaxFrame + 1; no <= after.MaxFrame; no++ {
		tail = append(tail, f.frame(t, no))
	}
	return sqlitefile.Files{Main: f.main, Wal: f.wal, Shm: f.shm, Index: f.index, PageSize: 4096}, tail
}

func TestOnlyWholeUnsealedCommitsAreRestored(t *testing.T) {
	f := openFiles(t, "4096", "PRAGMA wal_checkpoint(TRUNCATE)")
	all, tail := f.dropTail(t)
	for name, invalid := range map[string][]sqlitefile.FrameHeader{"empty": nil, "uncommitted": tail[:1], "sealed": tail[1:]} {
		if err := sqlitefile.RestoreUnsealed(all, invalid); !errors.Is(err, sqlitefile.ErrWALDiffers) {
			t.Errorf("%s tail: got %v", name, err)
		}
	}
	if err := sqlitefile.RestoreUnsealed(all, tail); err != nil {
		t.Fatal(err)
	}
	if h, _ := f.index.Header(); h.PageSize != 4096 {
		t.Errorf("a checkpoint would use the page size %d", h.PageSize)
	}
	for range 2 { // before and after another recovery
		if got := f.shell(t, "PRAGMA integrity_check; SELECT length(v) FROM t"); got != "ok\n9000" {
			t.Errorf("a client reads %q", got)
		}
		if _, err := f.shm.WriteAt([]byte("torn"), 8); err != nil {
			t.Fatal(err)
		}
	}
	for _, err := range []error{sqlitefile.RestoreUnsealed(all, tail), sqlitefile.Reseal(all)} {
		if !errors.Is(err, sqlitefile.ErrTornIndex) {
			t.Errorf("with a torn index: got %v", err)
		}
	}
}

func TestRestoredAndSyncedCommitsAreFsynced(t *testing.T) {
	commit := func(all sqlitefile.Files, _ []sqlitefile.FrameHeader) error {
		w := sqlitefile.NewWriter(all)
		if err := errors.Join(w.Acquire(t.Context()), w.Page(2, make([]byte, 4096))); err != nil {
			return err
		}
		_, err := w.Commit(2, true)
		return errors.Join(err, w.Release())
	}
	for _, do := range []func(sqlitefile.Files, []sqlitefile.FrameHeader) error{sqlitefile.RestoreUnsealed, commit} {
		durabletest.CheckFsyncs(t, func(dir string) func() error {
			f := openFiles(t, "4096")
			all, tail := f.dropTail(t)
			if err := os.Rename(f.wal.Name(), filepath.Join(dir, "wal")); err != nil {
				t.Fatal(err)
			}
			return func() error { return do(all, tail) }
		}, "wal")
	}
}

// A new WAL's header needs its own fsync unless the first transaction has only one frame.
func TestFsyncsOfANewWAL(t *testing.T) {
	for name, c := range map[string]struct {
		transactions []uint32 // the number of pages in each
		sync         bool     // SyncWAL follows
		want         []string
	}{
		"one page":               {[]uint32{1}, false, []string{"wal"}},
		"one page, synced":       {[]uint32{1}, true, []string{"wal"}},
		"two pages":              {[]uint32{2}, false, []string{"wal"}},
		"two pages, synced":      {[]uint32{2}, true, []string{"wal", "wal"}},
		"second commit, synced":  {[]uint32{1, 1}, true, []string{"wal", "wal"}},
		"several writes, synced": {[]uint32{100}, true, []string{"wal", "wal"}},
	} {
		t.Run(name, func(t *testing.T) {
			durabletest.CheckFsyncs(t, func(dir string) func() error {
				f := openFiles(t, "4096", "PRAGMA wal_checkpoint(TRUNCATE)")
				if err := os.Rename(f.wal.Name(), filepath.Join(dir, "wal")); err != nil {
					t.Fatal(err)
				}
				w := sqlitefile.NewWriter(sqlitefile.Files{Main: f.main, Wal: f.wal, Shm: f.shm, Index: f.index, PageSize: 4096})
				return func() error {
					err := w.Acquire(t.Context())
					for _, pages := range c.transactions {
						if err == nil {
							err = commitZeros(w, pages)
						}
					}
					if err == nil && c.sync {
						err = w.SyncWAL()
					}
					return errors.Join(err, w.Release())
				}
			}, c.want...)
		})
	}
}

// commitZeros commits the given number of empty pages after page 1.
func commitZeros(w *sqlitefile.Writer, pages uint32) error {
	for i := range pages {
		if err := w.Page(2+i, make([]byte, 4096)); err != nil {
			return err
		}
	}
	_, err := w.Commit(1+pages, false)
	return err
}
