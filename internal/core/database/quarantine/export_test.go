package quarantine

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestFindNeedsAnIDOrUniquePrefix(t *testing.T) {
	q := Of(t.TempDir())
	app := keepEntry(t, q, "app")
	check := func(id, want string) {
		t.Helper()
		if got, err := q.Find(id); got.Database != want || (err != nil) != (want == "") {
			t.Errorf("%q: found %q, %v", id, got.ID, err)
		}
	}
	check("", "")
	check("2", "")
	check("1970", "app")
	keepEntry(t, q, "app2")
	check("1970", "")
	check(app.ID, "app")
}

func TestExportReplacesOnlyWithForceAndNeverBesideAJournal(t *testing.T) {
	q, path := Of(t.TempDir()), filepath.Join(t.TempDir(), "out.db")
	entry := keepEntry(t, q, "app")
	for _, suffix := range []string{"-wal", "-journal"} {
		testenv.Must(t, os.WriteFile(path+suffix, nil, 0o600))
		if q.Export(entry, path, true) == nil {
			t.Errorf("exported beside a %s file", suffix)
		}
		testenv.Must(t, os.Remove(path+suffix))
	}
	testenv.Must(t, errors.Join(os.WriteFile(path, nil, 0o600), os.Chmod(path, 0o640)))
	if err := q.Export(entry, path, false); !errors.Is(err, errExists) {
		t.Errorf("without force: %v", err)
	}
	testenv.Must(t, q.Export(entry, path, true))
	content, readErr := os.ReadFile(path)
	info, err := os.Stat(path)
	testenv.Must(t, errors.Join(readErr, err))
	if versions := content[18:20]; string(versions) != "\x01\x01" || info.Mode() != 0o640 {
		t.Errorf("got the file format versions %v and mode %v", versions, info.Mode())
	}
}

// An operator drops an entry after a successful export.
func TestFailedExportIsReportedAndLeavesNoFile(t *testing.T) {
	q, dir := Of(t.TempDir()), t.TempDir()
	entry := keepEntry(t, q, "app")
	testenv.Must(t, os.Mkdir(dir+"/directory", 0o700))
	if q.Export(entry, dir+"/directory", true) == nil {
		t.Error("the failed rename is ignored")
	}
	testenv.Must(t, errors.Join(os.Remove(q.Copy(entry)), os.Mkdir(q.Copy(entry), 0o700)))
	if q.Export(entry, dir+"/out.db", false) == nil {
		t.Error("the failed read is ignored")
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("left behind: %v", left)
	}
}

func TestFailedRenameOfEntryIsReported(t *testing.T) {
	q := Of(t.TempDir())
	entry := keepEntry(t, q, "app")
	if _, err := q.Keep(entry, onePage, 512); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a second entry with the same ID: %v", err)
	}
	testenv.Must(t, q.Drop(entry))
	if err := q.Drop(entry); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("dropping twice: %v", err)
	}
}

// hugePages is larger than any disk, and cannot be read.
type hugePages struct{}

func (hugePages) PageCount() uint32             { return math.MaxUint32 }
func (hugePages) ReadPage(uint32, []byte) error { return errors.ErrUnsupported }

func TestCopyThatWouldFillTheDiskIsNotStarted(t *testing.T) {
	_, err := Of(t.TempDir()).Keep(entryAt("app", time.Now()), hugePages{}, 65536)
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("got error %v", err)
	}
}

func TestSweepRemovesOnlyLeftovers(t *testing.T) {
	q := Of(t.TempDir())
	testenv.Must(t, q.Sweep())
	entry := keepEntry(t, q, "app")
	testenv.Must(t, errors.Join(os.Mkdir(q.Path+"/.partial-1", 0o700), os.Mkdir(q.Path+"/.dropped-1", 0o700), q.Sweep()))
	if left, _ := os.ReadDir(q.Path); len(left) != 1 || left[0].Name() != entry.ID {
		t.Errorf("left: %v", left)
	}
}

func TestListReportsDamageAndSkipsStrayFiles(t *testing.T) {
	q := Of(t.TempDir())
	entry := keepEntry(t, q, "app")
	testenv.Must(t, errors.Join(os.WriteFile(q.Path+"/notes", nil, 0o600), os.Mkdir(q.Path+"/empty", 0o700),
		os.Rename(filepath.Join(q.Path, entry.ID), q.Path+"/renamed")))
	if entries, err := q.List(); err != nil || len(entries) != 1 || entries[0].ID != "renamed" {
		t.Errorf("listed %+v, %v", entries, err)
	}
	for _, text := range []string{`{`, `{"version":1,"file":"../app.db"}`, `{"version":1,"file":"app.db","exact":1}`} {
		testenv.Must(t, os.WriteFile(q.Path+"/renamed/entry.json", []byte(text), 0o600))
		if _, err := q.List(); err == nil {
			t.Errorf("accepted %s", text)
		}
	}
	if _, err := (Dir{Path: q.Path + "/notes"}).List(); err == nil {
		t.Error("an unreadable quarantine counts as empty")
	}
}
