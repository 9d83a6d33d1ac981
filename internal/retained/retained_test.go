package retained

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestCloseDeletedSparesLinkedAndLockedFiles(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	app, err := os.CreateTemp(t.TempDir(), "")
	must(err)
	f, err := os.Open(app.Name())
	must(err)
	st, err := f.Stat()
	must(err)
	Put(st, f)
	closed := func() bool { CloseDeleted(); _, err := f.Stat(); return err != nil }
	if closed() {
		t.Fatal("closed a file that exists")
	}
	must(unix.FcntlFlock(app.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 128, Len: 1}))
	if must(os.Remove(app.Name())); closed() {
		t.Fatal("closed a file that the application has locked")
	}
	if must(app.Close()); !closed() || Take(st) != nil {
		t.Fatal("an unused, deleted file is still retained")
	}
}
