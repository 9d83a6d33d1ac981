package quarantine

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"golang.org/x/sys/unix"
)

func TestOnlyTheFirstPageIsEdited(t *testing.T) {
	page := bytes.Repeat([]byte{7}, 512)
	dir, err := Of(t.TempDir()).Keep(entryAt("app", time.Now()), memoryPages{pages: [][]byte{page, page}}, 512)
	testenv.Must(t, err)
	content, err := os.ReadFile(filepath.Join(dir, "app.db"))
	if err != nil || !bytes.Equal(content[512:], page) {
		t.Errorf("the second page has changed, or: %v", err)
	}
}

// unwritableCopy is a pageSource that makes the descriptor of the copy at this path read-only. As on a full disk, a write
// then fails, but an fsync succeeds.
type unwritableCopy string

func (unwritableCopy) PageCount() uint32 { return 1 }

func (path unwritableCopy) ReadPage(uint32, []byte) error {
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if target, _ := os.Readlink(link); target == string(path) {
			fd, _ := strconv.Atoi(filepath.Base(link))
			f, err := os.Open(target)
			if err != nil {
				return err
			}
			return errors.Join(unix.Dup3(int(f.Fd()), fd, unix.O_CLOEXEC), f.Close())
		}
	}
	return errors.New("the copy is not open")
}

func TestFailedWriteOfCopyIsReported(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	testenv.Must(t, err)
	path := filepath.Join(dir, "app.db")
	if err := writePages(path, unwritableCopy(path), 512); !errors.Is(err, unix.EBADF) {
		t.Errorf("got error %v", err)
	}
}

func TestExportKeepsFileThatAppearsDuringTheCopy(t *testing.T) {
	q, path := Of(t.TempDir()), filepath.Join(t.TempDir(), "out.db")
	entry := keepEntry(t, q, "app")
	testenv.Must(t, errors.Join(os.Remove(q.Copy(entry)), unix.Mkfifo(q.Copy(entry), 0o600)))
	created := make(chan error, 1)
	go func() {
		source, err := os.OpenFile(q.Copy(entry), os.O_WRONLY, 0) // blocks until the export reads
		created <- errors.Join(err, os.WriteFile(path, nil, 0o600), source.Close())
	}()
	if err := q.Export(entry, path, false); !errors.Is(err, errExists) {
		t.Fatalf("got error %v", err)
	}
	testenv.Must(t, <-created)
}
