package livecopy

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

// A replica must keep up with its archive. New segments and failovers are applied incrementally. A full restore
// is needed after a gap in the archive, or if a new epoch discards some of the replica's commits.
func TestFollow(t *testing.T) {
	w := newWorld(t, store.NewMemory(nil))
	path := filepath.Join(t.TempDir(), "copy.db")
	f := follow(t, path, w.places()...)
	f.waitForNewest(w)
	old := reader(t, path) // this connection stays open throughout the test
	defer old.Close()
	for _, tt := range []struct {
		what string
		do   func()
		anew int // expected number of full restores since the start of the test
	}{
		{"segments", func() { w.step(); w.step() }, 0},
		{"a segment of several transactions", func() { w.commit(5); w.archive(layout.LevelRaw, len(w.timeline)-4) }, 0},
		{"a failover", func() { w.begin(2, len(w.timeline)); w.step() }, 0},
		{"a failover, and what the old primary had archived last was not seen", func() { w.step(); w.begin(4, len(w.timeline)); w.step() }, 0},
		{"a hole", func() { w.commit(3); w.snapshot(); w.step() }, 1},
		{"a hole at the end", func() { w.commit(3); w.snapshot() }, 2},
		{"more segments", func() { w.step(); w.step(); w.step() }, 2},
		{"a lost majority: the history goes on from an earlier commit", func() { w.begin(5, len(w.timeline)-2); w.step() }, 3},
		{"more segments of that", func() { w.step() }, 3},
		{"the same, and it has got further than the copy", func() { w.begin(6, len(w.timeline)-1); w.commit(4); w.archive(layout.LevelRaw, len(w.timeline)-3) }, 4},
	} {
		tt.do()
		f.waitForNewest(w)
		if n, err := read(old); err != nil || n != w.n {
			t.Errorf("%s: who has been connected sees commit %d, not %d: %v", tt.what, n, w.n, err)
		}
		if got := f.Status().Anew; got != tt.anew {
			t.Errorf("%s: the whole database was read %d times, not %d", tt.what, got, tt.anew)
		}
	}
	if err := f.end(); err != nil {
		t.Fatal(err)
	}
	if _, err := old.Exec("DELETE FROM t"); err == nil || !strings.Contains(err.Error(), "readonly") {
		t.Errorf("a write to the copy: %v", err)
	}
}

// A replica that was stopped for a while catches up from a merged segment if the original segments are gone. If
// a needed transaction is missing from all segments, the entire database is downloaded.
func TestFollowAfterAbsence(t *testing.T) {
	w := newWorld(t, store.NewMemory(nil))
	path := filepath.Join(t.TempDir(), "copy.db")
	w.step()
	f := follow(t, path, w.places()...)
	f.waitForNewest(w)
	testenv.Must(t, f.end())
	for range 4 { // commit and archive transactions 3 to 6
		w.step()
	}
	w.archive(layout.Level30s, 2, 5) // This merged segment overlaps the replica, which is already at transaction 2.
	for i := 2; i <= 5; i++ {
		w.remove(1, layout.LevelRaw, i, i)
	}
	f = follow(t, path, w.places()...)
	f.waitForNewest(w)
	testenv.Must(t, f.end())
	if s := f.Status(); s.Anew != 0 {
		t.Errorf("%+v", s)
	}
	w.step()
	w.commit(1)
	w.snapshot()
	w.step()
	w.remove(1, layout.LevelRaw, 7, 7)
	f = follow(t, path, w.places()...)
	f.waitForNewest(w)
	if s := f.Status(); s.Anew != 1 {
		t.Errorf("%+v", s)
	}
}

// A replica can be kept up to date from a Litestream backup. If the backup is deleted and a new database is
// backed up in its place, the new database is downloaded in full.
func TestFollowLitestream(t *testing.T) {
	st := store.NewMemory(nil)
	w := newApplication(t, st)
	w.step()
	w.step()
	path := filepath.Join(t.TempDir(), "copy.db")
	f := follow(t, path, Destination{URL: "replica", Open: func(context.Context) (*restore.Source, error) { return restore.NewReplica(st), nil }})
	f.waitForNewest(w)
	for range 3 {
		w.step()
		f.waitForNewest(w)
	}
	testenv.Must(t, st.Delete(t.Context(), st.Keys()...))
	w.timeline = nil
	testenv.Must(t, os.Remove(w.path))
	w.step()
	w.step()
	f.waitForNewest(w)
	if s := f.Status(); s.Anew == 0 {
		t.Errorf("%+v", s)
	}
	testenv.Must(t, f.end())
	w.equals(path)
}

// If the database's page size changes, the follower replaces the replica's file. Connections to the old file
// get an error.
func TestFollowPageSize(t *testing.T) {
	w := newWorld(t, store.NewMemory(nil))
	path := filepath.Join(t.TempDir(), "copy.db")
	f := follow(t, path, w.places()...)
	f.waitForNewest(w)
	for _, suffix := range []string{"", "-wal", "-shm"} {
		info, err := os.Stat(path + suffix)
		testenv.Must(t, err)
		if info.Mode() != 0o600 {
			t.Errorf("the new replica's %s has mode %v, want 0600", info.Name(), info.Mode())
		}
	}
	testenv.Must(t, os.Chmod(path, 0o640))
	old := reader(t, path)
	defer old.Close()
	if _, err := read(old); err != nil {
		t.Fatal(err)
	}
	testenv.Must(t, os.Remove(w.path))
	w.pageSize = 1024
	w.begin(2, 0)
	w.commit(3)
	w.snapshot()
	f.waitForNewest(w)
	w.step()
	f.waitForNewest(w)
	if n, err := read(old); err == nil {
		t.Errorf("who has the old file open reads commit %d from it", n)
	}
	if st, err := os.Stat(path); err != nil || st.Mode() != 0o640 {
		t.Errorf("the new file: %v, %v", st.Mode(), err)
	}
}

// Status reports an unreachable store and a damaged segment. The replica catches up when the store is back
// or an intact segment is available.
func TestFollowFaults(t *testing.T) {
	st := store.NewMemory(nil)
	w := newWorld(t, st)
	path := filepath.Join(t.TempDir(), "copy.db")
	f := follow(t, path, w.places()...)
	f.waitForNewest(w)
	fails := func(want string) {
		t.Helper()
		for late := time.After(30 * time.Second); ; {
			changed, s := f.Changed(), f.Status()
			if err := s.Destinations[0].Err; err != nil && strings.Contains(err.Error(), want) {
				return
			}
			select {
			case <-changed:
			case <-late:
				t.Fatalf("it doesn't say %q: %+v", want, s)
			}
		}
	}
	away := errors.New("nobody answers")
	st.Inject(store.Fault{Err: away})
	fails(away.Error())
	w.commit(1)
	st.Inject()
	w.archive(layout.LevelRaw, len(w.timeline))
	f.waitForNewest(w)

	w.commit(2)
	first := len(w.timeline) - 1
	key := w.folder(1).Key(layout.Segment{Min: w.timeline[first-1].Post.TXID, Max: w.timeline[first].Post.TXID})
	// Make listings fail, so that the follower cannot read the new segment before the test has corrupted it.
	st.Inject(store.Fault{Kind: store.KindList, Err: away})
	w.archive(layout.LevelRaw, first)
	st.Corrupt(key, []byte(strings.Repeat("x", 500)))
	st.Inject()
	fails(key)
	w.archive(layout.Level30s, first) // archive an intact segment with the same transactions as the corrupt one
	w.step()
	f.waitForNewest(w)
	if s := f.Status(); s.Anew != 0 {
		t.Errorf("%+v", s)
	}
}

// A replica that is updated from two archive destinations keeps receiving commits while either one is
// reachable.
func TestFollowTwoPlaces(t *testing.T) {
	one, two := store.NewMemory(nil), store.NewMemory(nil)
	w := newWorld(t, one)
	other := *w
	other.st = two
	other.begin(1, 0)
	other.snapshot()
	path := filepath.Join(t.TempDir(), "copy.db")
	two.Inject(store.Fault{Err: errors.New("away")})
	f := follow(t, path, placeOf(two), placeOf(one))
	w.step()
	w.step()
	f.waitForNewest(w)
	one.Inject(store.Fault{Err: errors.New("away")})
	two.Inject()
	w.commit(2)
	other.timeline = w.timeline
	other.archive(layout.LevelRaw, 2, 5) // The replica is at transaction 3, in the middle of this segment.
	f.waitForNewest(w)
	if s := f.Status(); s.Anew != 0 {
		t.Errorf("%+v", s)
	}
}

// Follower.Promote turns a replica file into an ordinary database. Afterward, the file must have every archived
// commit, be writable, and reject a second promotion. Promotion must fail while another Follower is updating
// the file, or while the archive is unreachable.
func TestPromote(t *testing.T) {
	st := store.NewMemory(nil)
	w := newWorld(t, st)
	path := filepath.Join(t.TempDir(), "copy.db")
	promote := func() error { return New(Config{Path: path, Destinations: w.places()}).Promote(t.Context()) }
	f := follow(t, path, w.places()...)
	f.waitForNewest(w)
	if err := promote(); !errors.Is(err, ErrFollowed) {
		t.Errorf("while it is followed: %v", err)
	}
	testenv.Must(t, f.end())
	w.step()
	w.begin(2, len(w.timeline))
	w.step()
	st.Inject(store.Fault{Err: errors.New("away")})
	if err := promote(); err == nil || !strings.Contains(err.Error(), "lsnode release") {
		t.Errorf("without the archive: %v", err)
	}
	st.Inject()
	testenv.Must(t, promote())
	w.equals(path)
	db := reader(t, path)
	defer db.Close()
	if _, err := db.Exec("DELETE FROM t"); err != nil {
		t.Errorf("a write to it: %v", err)
	}
	if err := promote(); !errors.Is(err, ErrReleased) && !errors.Is(err, ErrInTheWay) {
		t.Errorf("a second time: %v", err)
	}
	if _, err := os.Stat(Folder(path)); !os.IsNotExist(err) {
		t.Errorf("what is left beside it: %v", err)
	}
}

// Run refuses to use three kinds of file as its replica: an unrelated database, a replica that another follower
// maintains, and a former replica that was made writable. Run also fails if the archive denies access.
func TestFollowRefuses(t *testing.T) {
	w := newWorld(t, store.NewMemory(nil))
	dir := t.TempDir()
	run := func(path string) error { return New(Config{Path: path, Destinations: w.places()}).Run(t.Context()) }
	foreign := filepath.Join(dir, "foreign.db")
	testenv.Must(t, os.WriteFile(foreign, w.timeline[0].file, 0o600))
	if err := run(foreign); !errors.Is(err, ErrInTheWay) {
		t.Errorf("a database that is there: %v", err)
	}
	if _, err := os.Stat(Folder(foreign)); !os.IsNotExist(err) {
		t.Errorf("something was left beside it: %v", err)
	}

	path := filepath.Join(dir, "copy.db")
	f := follow(t, path, w.places()...)
	f.waitForNewest(w)
	if err := run(path); !errors.Is(err, ErrFollowed) {
		t.Errorf("a second one: %v", err)
	}
	testenv.Must(t, f.end())
	testenv.Must(t, apply.Release(t.Context(), path))
	if err := run(path); !errors.Is(err, ErrReleased) {
		t.Errorf("a copy that was released: %v", err)
	}
	db := reader(t, path)
	defer db.Close()
	if _, err := db.Exec("DELETE FROM t"); err != nil {
		t.Errorf("a write to it: %v", err)
	}
	empty := filepath.Join(dir, "empty.db")
	denied := store.NewMemory(nil)
	denied.Inject(store.Fault{Err: store.ErrDenied})
	err := New(Config{Path: empty, Destinations: []Destination{placeOf(denied)}}).Run(t.Context())
	if !errors.Is(err, store.ErrDenied) {
		t.Errorf("an archive that denies access: %v", err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, ".*empty*")); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

// Run fails with ErrReplaced if the replica's file is removed. A new follower then recreates the file.
func TestFollowReplaced(t *testing.T) {
	w := newWorld(t, store.NewMemory(nil))
	path := filepath.Join(t.TempDir(), "copy.db")
	f := New(Config{Path: path, Destinations: w.places(), Interval: time.Millisecond})
	done := make(chan error, 1)
	go func() { done <- f.Run(t.Context()) }()
	for f.Status().Position.IsZero() {
		<-f.Changed()
	}
	testenv.Must(t, os.Remove(path))
	if err := <-done; !errors.Is(err, ErrReplaced) {
		t.Errorf("%v", err)
	}
	follow(t, path, w.places()...).waitForNewest(w)
}

// If two processes try to create the same replica, the second fails without deleting the first one's lock file.
func TestRefusedBeforeReplicaExists(t *testing.T) {
	path, log := filepath.Join(t.TempDir(), "copy.db"), slog.New(slog.DiscardHandler)
	first, err := openLive(t.Context(), path, log)
	testenv.Must(t, err)
	defer func() { testenv.Must(t, first.close(t.Context())) }()
	if _, err := openLive(t.Context(), path, log); !errors.Is(err, ErrFollowed) {
		t.Fatalf("second open: %v, want ErrFollowed", err)
	}
	if _, err := os.Stat(first.file("lock")); err != nil {
		t.Errorf("the first process lost its lock file: %v", err)
	}
}
