package livecopy

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// hang is an injected fault that makes every request to a store block.
var hang = store.Fault{Delay: time.Hour}

// waitFor waits until the status satisfies a condition, and returns that status.
func (f *following) waitFor(what string, holds func(Status) bool) Status {
	f.t.Helper()
	for late := time.After(30 * time.Second); ; {
		changed, s := f.Changed(), f.Status()
		if holds(s) {
			return s
		}
		select {
		case <-changed:
		case <-late:
			f.t.Fatalf("waiting for %s: %+v", what, s)
		}
	}
}

// waitForError waits until the follower's status shows the wanted error for the archive destination with index
// i.
func (f *following) waitForError(i int, want error) Status {
	f.t.Helper()
	return f.waitFor(want.Error(), func(s Status) bool { return errors.Is(s.Destinations[i].Err, want) })
}

// waitForCurrent waits until the follower confirms that its replica has every commit that was archived before
// this call.
func (f *following) waitForCurrent() Status {
	f.t.Helper()
	now := time.Now()
	return f.waitFor("freshness", func(s Status) bool { return s.Current.After(now) })
}

// afterRounds waits until the follower has updated its status five more times, and returns the latest status.
// The follower updates its status after each poll of the archive.
func (f *following) afterRounds() Status {
	for range 5 {
		<-f.Changed()
	}
	return f.Status()
}

// fork copies the simulated database and its archive, so that the two histories can diverge. It returns the
// copy and the store that holds the copied archive.
func (w *world) fork() (*world, *store.Memory) {
	w.t.Helper()
	other, st := *w, store.NewMemory(nil)
	other.st, other.path, other.timeline = st, filepath.Join(w.t.TempDir(), "source.db"), slices.Clone(w.timeline)
	testenv.Must(w.t, os.WriteFile(other.path, w.timeline[len(w.timeline)-1].file, 0o600))
	for o, err := range w.st.List(w.t.Context(), "", "", false) {
		testenv.Must(w.t, err)
		r, o, err := w.st.Get(w.t.Context(), o.Key, 0, -1)
		testenv.Must(w.t, err)
		var b bytes.Buffer
		_, err = b.ReadFrom(r)
		testenv.Must(w.t, errors.Join(err, r.Close(), st.Put(w.t.Context(), o.Key, store.Bytes(b.Bytes()), o.Meta)))
	}
	return &other, st
}

// replicaOf runs a follower until its replica has the newest commit of the simulated database w. It then stops
// the follower and returns the replica's path.
func replicaOf(t *testing.T, w *world, places ...Destination) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "copy.db")
	f := follow(t, path, places...)
	f.waitForNewest(w)
	f.waitForCurrent()
	testenv.Must(t, f.end())
	return path
}

// promote promotes the replica at path and returns the log output.
func promote(t *testing.T, path string, places ...Destination) (string, error) {
	var log bytes.Buffer
	f := New(Config{Path: path, Destinations: places, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	f.timeout, f.grace = testTimeout, testTimeout
	err := f.Promote(t.Context())
	return log.String(), err
}

// A replica is pointed at the archive of a second cluster, which started later than the first. The replica must
// switch to that archive despite its lower epoch and TXID. Afterward, the replica must not go back, even if
// only the first archive is reachable.
func TestFollowAfterTakeover(t *testing.T) {
	old := newWorld(t, store.NewMemory(nil))
	old.begin(3, 1)
	for range 4 {
		old.step()
	}
	path := replicaOf(t, old, old.places()...)
	st := store.NewMemory(nil)
	w := newApplication(t, st)
	w.cluster, w.n = "new", 100
	w.begin(1, 0)
	w.commit(1)
	w.snapshot()
	f := follow(t, path, w.places()...)
	f.waitForNewest(w)
	f.waitForCurrent()
	testenv.Must(t, f.end())

	st.Inject(store.Fault{Err: errors.New("unreachable")})
	f = follow(t, path, placeOf(old.st), placeOf(st))
	if s := f.waitForError(0, ErrBehind); s.Position != w.timeline[0].Post || !s.Current.IsZero() {
		t.Errorf("with only the old cluster's archive: %+v", s)
	}
}

// If two archive stores hold diverging histories, the replica follows the one with the higher epoch, even if
// that epoch has no commit yet. It does not switch back after a restart, even if only the other store is
// reachable.
func TestFollowTwoHistories(t *testing.T) {
	testenv.Extended(t, "is slow")
	for _, commits := range []int{0, 1} {
		abandoned := newWorld(t, store.NewMemory(nil))
		abandoned.step()
		w, st := abandoned.fork()
		for range 4 {
			abandoned.step()
		}
		path, promoted := replicaOf(t, abandoned, abandoned.places()...), replicaOf(t, abandoned, abandoned.places()...)
		w.n = 100
		w.begin(5, 2)
		for range commits {
			w.step()
		}
		places := []Destination{placeOf(abandoned.st), placeOf(st)}
		f := follow(t, path, places...)
		f.waitForNewest(w)
		f.waitForCurrent()
		f.waitForError(0, ErrBehind)
		if s := f.afterRounds(); s.Anew != 1 {
			t.Errorf("the entire database was read %d times", s.Anew)
		}
		testenv.Must(t, f.end())

		st.Inject(hang)
		f = follow(t, path, places...)
		f.waitForError(1, restore.ErrNoResponse)
		if s := f.afterRounds(); s.Position != w.timeline[len(w.timeline)-1].Post || !s.Current.IsZero() {
			t.Errorf("with only the abandoned history: %+v", s)
		}

		st.Inject(store.Fault{Kind: store.KindGet, Key: "app/*/*/*.ltx", Err: errors.New("unreadable")})
		if _, err := promote(t, promoted, places...); err == nil {
			t.Fatal("the replica was promoted on the abandoned history")
		}
		st.Inject()
		_, err := promote(t, promoted, places...)
		testenv.Must(t, err)
		w.equals(promoted)
	}
}

// If a Litestream backup is recreated with different data, a replica of it must switch to that data. Mere
// growth and compaction of the backup must not cause a full download.
func TestFollowLitestreamReinitialized(t *testing.T) {
	st := store.NewMemory(nil)
	place := Destination{URL: "replica", Open: func(context.Context) (*restore.Source, error) { return restore.NewReplica(st), nil }}
	w := newApplication(t, st)
	w.commit(1, "INSERT INTO note VALUES('first')")
	w.snapshot()
	w.step()
	path := replicaOf(t, w, place)
	w.step()
	w.archive(layout.Level30s, 2)
	w.remove(0, layout.LevelRaw, 2, 2)
	f := follow(t, path, place)
	f.waitForNewest(w)
	if s := f.waitForCurrent(); s.Anew != 0 {
		t.Errorf("after compaction: %+v", s)
	}
	testenv.Must(t, f.end())

	testenv.Must(t, st.Delete(t.Context(), st.Keys()...))
	w = newApplication(t, st)
	w.commit(1, "INSERT INTO note VALUES('second')")
	w.snapshot()
	for range 3 {
		w.step()
	}
	f = follow(t, path, place)
	f.waitForNewest(w)
	testenv.Must(t, f.end())
	w.equals(path)
}

// A follower with two archive destinations copes when one stops responding. In this test, one destination is
// stale and the other is up to date.
//   - While the up-to-date destination does not respond, the follower must not report its replica as current.
//   - While the stale destination does not respond, new commits must still arrive. Promoting the replica to a
//     writable database must succeed, with a warning.
func TestFollowSilentDestination(t *testing.T) {
	testenv.Extended(t, "is slow")
	live := store.NewMemory(nil)
	w := newWorld(t, live)
	_, stale := w.fork()
	f := follow(t, filepath.Join(t.TempDir(), "copy.db"), placeOf(stale), placeOf(live))
	f.waitForNewest(w)
	f.waitForCurrent()

	live.Inject(store.Fault{Kind: store.KindList, Delay: 3 * testTimeout})
	silenced := time.Now()
	f.waitForError(1, restore.ErrNoResponse)
	if s := f.afterRounds(); s.Destinations[1].Err != nil && s.Current.After(silenced) {
		t.Errorf("the stale destination confirmed the replica: %+v", s)
	}
	live.Inject()
	w.step()
	f.waitForNewest(w)
	if s := f.waitForCurrent(); s.Destinations[0].Err != nil {
		t.Errorf("a destination that only trails the other: %v", s.Destinations[0].Err)
	}

	stale.Inject(hang)
	f.waitForError(0, restore.ErrNoResponse)
	before := time.Now()
	w.step()
	f.waitForNewest(w)
	f.waitFor("freshness by commit time", func(s Status) bool { return s.Current.After(before.Add(-testTimeout)) })
	testenv.Must(t, f.end())
	w.step()
	log, err := promote(t, f.path, Destination{URL: "silent", Open: placeOf(stale).Open}, placeOf(live))
	if err != nil || !strings.Contains(log, "may hold newer commits") || !strings.Contains(log, "archive=silent") {
		t.Errorf("promote: %v\n%s", err, log)
	}
	w.equals(f.path)
}

// If one archive destination responds to polls but its downloads hang, the follower downloads from the other
// destination.
func TestFollowStalledDownload(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := newWorld(t, store.NewMemory(nil))
	w.step()
	_, stalling := w.fork()
	stalling.Inject(store.Fault{Kind: store.KindGet, Key: "app/*/*/*.ltx", Delay: time.Hour})
	follow(t, filepath.Join(t.TempDir(), "copy.db"), placeOf(stalling), placeOf(w.st)).waitForNewest(w)
}

// An archive directory can suddenly appear empty, as when its disk is unmounted. The replica's status must then
// show an error and stop claiming that the replica is up to date. It must recover when the directory is back.
func TestFollowUnmounted(t *testing.T) {
	root := filepath.Join(t.TempDir(), "archive")
	st, err := dir.New(root, nil)
	testenv.Must(t, err)
	w := newWorld(t, st)
	w.begin(2, 1)
	w.step()
	f := follow(t, filepath.Join(t.TempDir(), "copy.db"), w.places()...)
	f.waitForNewest(w)
	f.waitForCurrent()
	testenv.Must(t, errors.Join(os.Rename(root, root+"-away"), os.Mkdir(root, 0o700)))
	unmounted := time.Now()
	f.waitForError(0, restore.ErrNoDatabase)
	if s := f.afterRounds(); s.Current.After(unmounted) {
		t.Errorf("%+v", s)
	}
	testenv.Must(t, errors.Join(os.Remove(root), os.Rename(root+"-away", root)))
	f.waitForCurrent()
}

// A follower that starts before the archive has a snapshot waits for the first snapshot.
func TestFollowWaitsForSnapshot(t *testing.T) {
	w := newApplication(t, store.NewMemory(nil))
	f := follow(t, filepath.Join(t.TempDir(), "copy.db"), w.places()...)
	f.waitForError(0, restore.ErrNoDatabase)
	w.begin(1, 0)
	f.waitForError(0, restore.ErrMissing)
	w.commit(1)
	w.snapshot()
	f.waitForNewest(w)
}
