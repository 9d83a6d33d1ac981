package retained

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestCloseDeletedSparesLinkedAndLockedFiles(t *testing.T) {
	app, err := os.CreateTemp(t.TempDir(), "")
	testenv.Must(t, err)
	f, err := os.Open(app.Name())
	testenv.Must(t, err)
	st, err := f.Stat()
	testenv.Must(t, err)
	Put(st, f)
	closed := func() bool { CloseDeleted(); _, err := f.Stat(); return err != nil }
	if closed() {
		t.Fatal("closed a file that exists")
	}
	testenv.Must(t, unix.FcntlFlock(app.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 128, Len: 1}))
	if testenv.Must(t, os.Remove(app.Name())); closed() {
		t.Fatal("closed a file that the application has locked")
	}
	if testenv.Must(t, app.Close()); !closed() || Take(st) != nil {
		t.Fatal("an unused, deleted file is still retained")
	}
}
