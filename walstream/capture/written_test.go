package capture_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/capture"
)

// TestOlderCopyPutBack overwrites the database file with an older copy, and then commits. The Capture must
// report the pages that differ, and must not ship the commit.
//
// The test then calls Ignore, which tells the Capture to tolerate those pages. After that, the commit must be
// shipped if and only if it changed none of them.
func TestOlderCopyPutBack(t *testing.T) {
	testenv.Extended(t, "is slow")
	const other = "insert into log values(1)"
	for _, file := range []struct {
		pages  int // number of pages that differ between the database and its older copy
		commit string
		// built is true if the test's commit changes a page that was overwritten by the older copy.
		built bool
	}{{1, other, false}, {3, other, false}, {1, "update t set v=v||'!'", true}} {
		w := newFixture(t, newDatabase(t))
		shell(t, w.path, "create table u1(v)", "create table u2(v)", "create table big(v)", "insert into big values(zeroblob(100000))", "insert into u1 values(1)", "insert into u2 values(1)", "pragma wal_checkpoint(truncate)")
		copy := func(from, to string) {
			if out, err := exec.Command("cp", from, to).CombinedOutput(); err != nil {
				t.Fatalf("cp: %v: %s", err, out)
			}
		}
		copy(w.path, w.path+".old")
		shell(t, w.path, []string{"update t set v='later'", "update u1 set v=2", "update u2 set v=2"}[:file.pages]...)
		w.start(func(c *capture.Config) { c.Poll = time.Hour })
		if err := w.stop(); err != nil {
			t.Fatal(err)
		}
		w.newCapture(nil)
		if err := w.c.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		shell(t, w.path, "pragma wal_checkpoint(passive)")
		if _, err := w.c.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(w.path, 0o640); err != nil {
			t.Fatal(err)
		}
		if _, err := w.c.Flush(t.Context()); err != nil {
			t.Fatalf("another mode: %v", err)
		}
		copy(w.path+".old", w.path)
		before := w.c.Position()
		shell(t, w.path, file.commit)
		_, err := w.c.Flush(t.Context())
		var found *capture.Rewritten
		if !errors.As(err, &found) || found.Built != file.built || !file.built && len(found.Pages) != file.pages || w.c.Position() != before {
			t.Fatalf("an older copy was put back: %v, at %s after %s", err, w.c.Position(), before)
		}
		if err := w.c.Ignore(t.Context(), found.Pages); err != nil {
			t.Fatal(err)
		}
		if _, err = w.c.Flush(t.Context()); errors.Is(err, capture.ErrRewritten) != file.built || (w.c.Position() == before) != file.built {
			t.Errorf("over what is ignored: %v, at %s after %s", err, w.c.Position(), before)
		}
		if err := w.c.Close(); err != nil {
			t.Error(err)
		}
		w.stop = nil
	}
}

// Overwriting the database file is detected even while the WAL holds commits that are not checkpointed.
func TestWrittenOverInUse(t *testing.T) {
	other := newDatabase(t)
	shell(t, other, "create table other(a)", "insert into t(v) values('other')", "pragma wal_checkpoint(truncate)")
	for _, commit := range []string{"insert into log values(1)", "create table late(a)"} {
		w := newFixture(t, newDatabase(t))
		shell(t, w.path, "create table more(a)", "insert into more values(1)", "pragma wal_checkpoint(truncate)")
		w.newCapture(func(c *capture.Config) { c.Poll, c.NoCheckpoint = 10*time.Millisecond, true })
		if _, err := w.c.Rebase(t.Context()); err != nil {
			t.Fatal(err)
		}
		err := runUntilError(t, w.c, func(ctx context.Context) error {
			go func() {
				shell(t, w.path, commit) // leaves a frame in the WAL
				w.awaitCaptured()
				if out, err := exec.Command("cp", other, w.path).CombinedOutput(); err != nil {
					t.Errorf("cp: %v: %s", err, out)
				}
			}()
			return w.c.Run(ctx)
		})
		if !errors.Is(err, capture.ErrRewritten) {
			t.Errorf("after %s: Run: %v", commit, err)
		}
	}
}

// After cp overwrites the database file with an older copy, every attempt to ship a new commit must fail. The
// commit may be corrupt if it modified a page that differs in the older copy. The error's Built field must
// report whether it did.
func TestOlderPageIsBuiltOn(t *testing.T) {
	for _, commit := range []string{"insert into log values(3)", "insert into t(v) values('later')"} {
		w := newFixture(t, newDatabase(t))
		shell(t, w.path, "create table big(v)", "insert into big values(zeroblob(100000))", "insert into log values(1)", "pragma wal_checkpoint(truncate)")
		run := func(name string, args ...string) {
			t.Helper()
			if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
				t.Fatalf("%s: %v: %s", name, err, out)
			}
		}
		run("cp", w.path, w.path+".old")
		shell(t, w.path, "insert into log values(2)", "pragma wal_checkpoint(truncate)")
		w.newCapture(func(c *capture.Config) { c.Poll, c.NoCheckpoint = time.Hour, true })
		if _, err := w.c.Rebase(t.Context()); err != nil {
			t.Fatal(err)
		}
		shell(t, w.path, "update t set v='not copied'")
		if _, err := w.c.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		before := w.c.Position()
		run("cp", w.path+".old", w.path)
		shell(t, w.path, commit)
		for _, asked := range []string{"first", "again", "after a checkpoint"} {
			if asked == "after a checkpoint" {
				shell(t, w.path, "pragma wal_checkpoint(passive)")
			}
			_, err := w.c.Flush(t.Context())
			var found *capture.Rewritten
			if built := strings.Contains(commit, "log"); !errors.As(err, &found) || found.Built != built || w.c.Position() != before {
				t.Errorf("%s, asked %s: %v, at %s after %s", commit, asked, err, w.c.Position(), before)
			}
		}
	}
}

// The test overwrites the database file with an older copy, and then commits a change to one of the outdated
// pages. Flush must fail.
//
// A checkpoint runs just before the overwrite. The file's new timestamps could therefore come from the
// checkpoint, and do not reveal the overwrite.
func TestOlderPageAfterCheckpoint(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	shell(t, w.path, "insert into log values(1)", "pragma wal_checkpoint(truncate)")
	older, err := exec.Command("cat", w.path).Output()
	if err != nil {
		t.Fatal(err)
	}
	shell(t, w.path, "insert into log values(2)", "pragma wal_checkpoint(truncate)")
	w.newCapture(func(c *capture.Config) { c.Poll, c.NoCheckpoint = time.Hour, true })
	if _, err := w.c.Rebase(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, value := range []string{"2", "3"} {
		shell(t, w.path, "update t set v="+value)
		if _, err := w.c.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	before := w.c.Position()
	shell(t, w.path, "pragma wal_checkpoint(passive)")
	put := exec.Command("dd", "of="+w.path)
	put.Stdin = bytes.NewReader(older)
	if out, err := put.CombinedOutput(); err != nil {
		t.Fatalf("dd: %v: %s", err, out)
	}
	shell(t, w.path, "insert into log values(4)")
	var found *capture.Rewritten
	if _, err := w.c.Flush(t.Context()); !errors.As(err, &found) || !found.Built || w.c.Position() != before {
		t.Errorf("%v, at %s after %s", err, w.c.Position(), before)
	}
}

// A -wal file inflated by one large transaction shrinks again while the application keeps writing.
func TestLongWALIsCut(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := newFixture(t, newDatabase(t))
	w.start(func(c *capture.Config) { c.Poll = 20 * time.Millisecond })
	// Capture may cut the WAL as soon as the commits end, so a reader pins it until it has been measured.
	reader, err := w.db.Conn(t.Context())
	testenv.Must(w.t, err)
	defer reader.Close()
	testenv.Must(w.t, reader.BeginRead())
	shell(t, w.path, "create table big(v)", "insert into big values(zeroblob(20000000))", "drop table big")
	size, err := w.db.WALBytes()
	testenv.Must(w.t, err)
	if size < 20_000_000 {
		t.Fatalf("the WAL has %d bytes, want at least 20 MB", size)
	}
	testenv.Must(w.t, reader.EndRead())
	var ids []int64
	testenv.Eventually(t, "a short WAL", func() bool {
		ids = append(ids, int64(len(ids)+1))
		shell(t, w.path, "insert into log default values")
		size, err := w.db.WALBytes()
		return err == nil && size < 10_000_000
	})
	w.finish(ids)
}

// A -wal file that cannot shrink stays in the page cache, so that commits do not have to read it from the disk.
func TestCanceledShrinkKeepsWALCached(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.newCapture(nil)
	defer w.c.Close()
	_, err := w.c.Rebase(t.Context())
	testenv.Must(w.t, err)
	reader, err := w.db.Conn(t.Context())
	testenv.Must(w.t, err)
	defer reader.Close()
	testenv.Must(w.t, reader.BeginRead()) // keeps the checkpoint from completing
	shell(t, w.path, "create table big(v)", "insert into big values(zeroblob(10000000))")
	wal, page := w.db.Wal(), make([]byte, 4096)
	for range 2 { // The kernel can evict the page for other reasons.
		_, err := wal.ReadAt(page, 7<<20)
		testenv.Must(w.t, errors.Join(err, wal.Sync()))
		w.c.PrepareShrink()
		if _, err := unix.Preadv2(int(wal.Fd()), [][]byte{page}, 7<<20, unix.RWF_NOWAIT); !errors.Is(err, unix.EAGAIN) {
			return
		}
	}
	t.Error("the WAL was evicted from the page cache")
}

// SQLite up to 3.49 can commit WAL frames without checksums. Such commits are captured, and they are still in
// the database after the last connection closes.
func TestCommitsWithoutChecksums(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	shell(t, w.path, "pragma cache_size=10", "begin immediate", "savepoint s",
		"with recursive n(i) as (select 1 union all select i+1 from n where i<100) insert into t(v) select randomblob(900) from n",
		"update t set v=randomblob(900) where k>60", "rollback to s", "release s", "insert into log values(1)", "commit")
	w.awaitCaptured()
	shell(t, w.path, "insert into log values(2)")
	w.finish([]int64{1, 2})
}
