package quarantine

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// memoryPages is an in-memory pageSource.
type memoryPages struct {
	pages [][]byte
	err   error // if set, returned when the last page is read
}

func (p memoryPages) PageCount() uint32 { return uint32(len(p.pages)) }

func (p memoryPages) ReadPage(no uint32, buf []byte) error {
	if p.err != nil && int(no) == len(p.pages) {
		return p.err
	}
	copy(buf, p.pages[no-1])
	return nil
}

// database4K returns the 4 KiB pages of a real database. Its header is fenced (marked read-only), as on a
// replica.
func database4K(t *testing.T) memoryPages {
	t.Helper()
	path := filepath.Join(t.TempDir(), "app.db")
	dbtest.CreateTable(t, path)
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(1),(2); PRAGMA wal_checkpoint(TRUNCATE)")
	content, err := os.ReadFile(path) // safe because no SQLite connection in this process has it open
	testenv.Must(t, err)
	var p memoryPages
	for ; len(content) > 0; content = content[4096:] {
		p.pages = append(p.pages, content[:4096])
	}
	p.pages[0][18] = 76
	return p
}

func entryAt(database string, found time.Time) Entry {
	return Entry{Database: database, Node: "n1", From: "a", To: "b", Logged: 2, Uncaptured: 1, Exact: true, Found: found}
}

func TestQuarantineKeeps(t *testing.T) {
	t.Parallel()
	q := Dir{Path: filepath.Join(t.TempDir(), "quarantine")}
	if entries, err := q.List(); err != nil || len(entries) != 0 {
		t.Fatalf("before anything: %v, %v", entries, err)
	}
	now := time.Now()
	path, err := q.Keep(entryAt("app", now), database4K(t), 4096)
	testenv.Must(t, err)
	_, err = q.Keep(entryAt("app", now.Add(time.Second)), database4K(t), 4096)
	testenv.Must(t, err)
	_, err = q.Keep(entryAt("other", now), database4K(t), 4096)
	testenv.Must(t, err)
	entries, err := Dir{Path: q.Path}.List()
	testenv.Must(t, err)
	if len(entries) != 3 || entries[0].Database != "app" || entries[1].Database != "other" || entries[2].Database != "app" {
		t.Fatalf("listed %+v", entries)
	}
	if e := entries[0]; e.Commits() != 3 || !e.Exact || e.From != "a" || e.To != "b" || e.Node != "n1" || !e.Found.Equal(now) {
		t.Errorf("entry %+v", e)
	}
	// The copy is an ordinary database that can be read in a read-only directory.
	copied := filepath.Join(path, entries[0].File)
	testenv.Must(t, os.Chmod(path, 0o500))
	defer os.Chmod(path, 0o700)
	dbtest.WantRows(t, copied, "1 2")
	if beside, _ := filepath.Glob(copied + "-*"); len(beside) != 0 {
		t.Errorf("beside it: %v", beside)
	}
}

// An entry left incomplete by a crash or an I/O error is never listed and does not block later entries.
func TestPartialEntryIsNotListed(t *testing.T) {
	t.Parallel()
	q := Dir{Path: filepath.Join(t.TempDir(), "quarantine")}
	broken := database4K(t)
	broken.err = errors.New("disk on fire")
	now := time.Now()
	if _, err := q.Keep(entryAt("app", now), broken, 4096); !errors.Is(err, broken.err) {
		t.Errorf("kept with %v", err)
	}
	if left, _ := os.ReadDir(q.Path); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
	// Simulate a crash before the rename, which leaves the partial directory behind.
	partial := filepath.Join(q.Path, ".partial-20260101T000000.000000000-app")
	testenv.Must(t, os.MkdirAll(partial, 0o700))
	testenv.Must(t, durable.Write(filepath.Join(partial, "app.db"), []byte("half")))
	testenv.Must(t, durable.Write(filepath.Join(partial, "entry.json"), []byte(`{"version":1,"database":"app"}`)))
	if entries, err := q.List(); err != nil || len(entries) != 0 {
		t.Errorf("listed %+v, %v", entries, err)
	}
	if _, err := q.Keep(entryAt("app", now), database4K(t), 4096); err != nil {
		t.Errorf("the next one: %v", err)
	}
	if entries, err := q.List(); err != nil || len(entries) != 1 {
		t.Errorf("listed %+v, %v", entries, err)
	}
}

func TestQuarantineOfAnotherVersion(t *testing.T) {
	q := Dir{Path: t.TempDir()}
	dir := filepath.Join(q.Path, "20260101T000000.000000000-app")
	testenv.Must(t, os.Mkdir(dir, 0o700))
	testenv.Must(t, durable.Write(filepath.Join(dir, "entry.json"), []byte(`{"version":2,"database":["app"]}`)))
	_, err := q.List()
	if err == nil || !strings.Contains(err.Error(), filepath.Base(dir)+": found version 2, this binary supports 1; a newer lsnode wrote it, so upgrade this node") {
		t.Errorf("listed with %v", err)
	}
}

// BranchPoint refuses to overwrite an existing file with its output.
func TestBranchPointKeepsExistingFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "precious.db")
	testenv.Must(t, os.WriteFile(path, nil, 0o600))
	exact, err := Of(t.TempDir()).BranchPoint(t.Context(), Entry{From: dbtest.At(1, 1).String()}, path, path)
	if _, statErr := os.Stat(path); exact || !errors.Is(err, os.ErrExist) || statErr != nil {
		t.Errorf("exact %t, error %v; the file: %v", exact, err, statErr)
	}
}
