package livecopy

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// copyReplica copies a replica and the follower's state directory beside it to a temporary directory. It
// returns the path of the copied replica.
func copyReplica(t *testing.T, path string) string {
	t.Helper()
	to := t.TempDir()
	testenv.Must(t, os.CopyFS(to, os.DirFS(filepath.Dir(path))))
	return filepath.Join(to, filepath.Base(path))
}

// A replica that is copied to a new path, together with its metadata directory, can resume there. A different
// database that is put in a replica's place is rejected and left unchanged.
func TestFollowMoved(t *testing.T) {
	w := newWorld(t, store.NewMemory(nil))
	path := copyReplica(t, replicaOf(t, w, w.places()...))
	w.step()
	f := follow(t, path, w.places()...)
	f.waitForNewest(w)
	if s := f.waitForCurrent(); s.Anew != 0 {
		t.Errorf("%+v", s)
	}
	// Copy the replica while it is still open, so that the copy looks like the result of a crash.
	unclean := copyReplica(t, path)
	testenv.Must(t, f.end())
	w.step()
	follow(t, unclean, w.places()...).waitForNewest(w)

	other := newWorld(t, store.NewMemory(nil))
	testenv.Must(t, os.Rename(replicaOf(t, other, other.places()...), path))
	testenv.Must(t, errors.Join(os.RemoveAll(path+"-wal"), os.RemoveAll(path+"-shm")))
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for range 2 {
		if err := New(Config{Path: path, Destinations: w.places()}).Run(ctx); !errors.Is(err, ErrInTheWay) {
			t.Errorf("another replica at the path: %v", err)
		}
	}
	other.equals(path)
}

// Checkpoints of the replica's WAL must resume after a chmod of the database file. A chmod looks like a write
// by another process, so the follower pauses checkpoints until it has verified the replica.
func TestFollowAfterChmod(t *testing.T) {
	testenv.Extended(t, "waits for two idle checkpoints")
	w := newWorld(t, store.NewMemory(nil))
	path := filepath.Join(t.TempDir(), "copy.db")
	f := follow(t, path, w.places()...)
	f.waitForNewest(w)
	for _, text := range []string{"before-chmod", "after-chmod"} {
		w.commit(1, "INSERT INTO note VALUES('"+text+"')")
		w.archive(0, len(w.timeline))
		f.waitForNewest(w)
		// Wait until a checkpoint has written the text to the database file. Read the file with grep, because
		// opening and closing it in this process would release the process's SQLite locks.
		for late := time.Now().Add(30 * time.Second); exec.Command("grep", "-q", text, path).Run() != nil; {
			if time.Now().After(late) {
				t.Fatalf("%q is not checkpointed", text)
			}
			time.Sleep(100 * time.Millisecond)
		}
		testenv.Must(t, os.Chmod(path, 0o640))
	}
}

// Promote detects a corrupt replica even if the file's size and modification time are unchanged. It repairs the
// replica from the archive, or fails if it cannot download the segments.
func TestPromoteVerifies(t *testing.T) {
	st := store.NewMemory(nil)
	w := newWorld(t, st)
	w.commit(1, "INSERT INTO note VALUES('intact')")
	w.archive(0, 2)
	path := replicaOf(t, w, w.places()...)
	before, err := os.Stat(path)
	testenv.Must(t, err)
	content, err := os.ReadFile(path)
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(path, bytes.Replace(content, []byte("intact"), []byte("broken"), 1), 0))
	testenv.Must(t, os.Chtimes(path, time.Time{}, before.ModTime()))

	st.Inject(store.Fault{Kind: store.KindGet, Key: "app/*/*/*.ltx", Err: errors.New("unreadable")})
	if _, err := promote(t, path, w.places()...); !errors.Is(err, errContent) {
		t.Fatalf("without a way to repair it: %v", err)
	}
	st.Inject()
	_, err = promote(t, path, w.places()...)
	testenv.Must(t, err)
	w.equals(path)
}
