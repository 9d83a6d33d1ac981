package database

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
)

// The WAL was copied to a new disk, but the database beside it is another one. The WAL must not hide that file's rows.
func TestCopiedWALIsNotAppliedToAnotherDatabase(t *testing.T) {
	t.Parallel()
	s, other := newTestNode(t), filepath.Join(t.TempDir(), "other.db")
	for path, sql := range map[string]string{s.path: "", other: "INSERT INTO t VALUES(9); INSERT INTO cold VALUES(9)"} {
		dbtest.CreateTable(t, path)
		dbtest.SQLite(t, path, "CREATE TABLE cold(v); "+sql)
	}
	stop := s.lead(1)
	app := dbtest.NewApplication(t, s.path)
	app.Insert(1)
	last := s.flush()
	stop()
	s.close()
	app.Insert(2)
	app.Kill()
	testenv.Must(t, os.Rename(s.path, s.path+".old")) // A deleted file could pass its inode number on to the copy.
	testenv.Must(t, os.Rename(other, s.path))
	s.moveDisk()
	_, err := s.settle(timelineOf(last), false)
	testenv.Must(t, err)
	_, copied := s.quarantineEntry()
	dbtest.WantRows(t, copied, "9")
}

// Checksums ignore the write version, so they do not show whether lsnode has fenced a file.
func TestFileWithAnUnknownWriteVersionIsNotRecognised(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	content, err := os.ReadFile(s.path)
	testenv.Must(t, err)
	content[18] = 200
	testenv.Must(t, os.WriteFile(s.path, content, 0o600))
	known, err := s.d.Unadopted.Recognise(t.Context(), func(_ context.Context, sum walstream.Checksum) (walstream.Position, error) {
		return walstream.Position{Epoch: 1, TXID: 1, Checksum: sum}, nil
	})
	if last := s.d.TXLog.Last("app"); known || err != nil || !last.IsZero() {
		t.Errorf("recognised: %t, %v; the log ends at %s", known, err, last)
	}
}

func TestReplicatedFileIsNotOfferedAsInitialContent(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	wantRefusal := func(file string) {
		t.Helper()
		if _, err := s.d.Unadopted.FreezeInitial(t.Context()); err == nil || !strings.Contains(err.Error(), "already being replicated") {
			t.Fatalf("freeze %s: %v", file, err)
		}
	}
	dbtest.CreateTable(t, s.path)
	testenv.Must(t, s.d.Open(t.Context(), false))
	wantRefusal("an open file")
	s.restart()
	stop := s.lead(1)
	s.reach(1)
	stop()
	s.restart()
	wantRefusal("a closed file with a log")
}

// The commit may mix pages of both files, so no further switchover may pass it on.
func TestStepDownGivesUpItsSwitchoverIfTheFileIsReplaced(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	attempted, replaced := make(chan struct{}), make(chan struct{})
	var cancel func()
	var ended func() error
	cancel, ended = s.begin(&Session{
		Epoch: 1, Valid: func() bool { return true }, Sole: func() bool { return false }, HandOverWithin: dbtest.Soon,
		HandOver: func(ctx context.Context) error {
			select {
			case <-attempted:
				t.Error("another switchover has begun")
				cancel()
			default:
				close(attempted)
			}
			select {
			case <-replaced:
			case <-ctx.Done():
			}
			return errors.New("no successor")
		},
	})
	defer cancel()
	s.until("capture", s.d.Capture.Running)
	app := dbtest.NewApplication(t, s.path)
	app.Insert(1)
	last := s.flush()
	s.spoil(`rm $1-wal $1-shm`)
	dbtest.Within(t, attempted, "a switchover")
	s.spoil(`mv $2 $1`)
	app.Insert(2)
	close(replaced)
	err := ended()
	if !errors.Is(err, dbfile.ErrDisplaced) || !errors.Is(err, capture.ErrReplaced) || s.d.TXLog.Last("app") != last {
		t.Errorf("the term has ended with %v, and its log at %s, want %s", err, s.d.TXLog.Last("app"), last)
	}
}
