package dbfile

import (
	"errors"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// An application that owns the database writes to lsnode's -wal and -shm through their common group.
func TestSidecarsKeepTheModeOfAnotherUsersDatabase(t *testing.T) {
	d := openEmptyTable(t)
	const service = 65534
	files := d.File.Files()
	if os.Getuid() != 0 || errors.Join(files.Wal.Chown(service, -1), files.Shm.Chown(service, -1)) != nil {
		t.Skip("requires root")
	}
	d.Modes.set(d.File, 0o660)

	runtime.LockOSThread()
	testenv.Must(t, unix.Setfsuid(service))
	d.Modes.set(d.File, 0o640)
	testenv.Must(t, unix.Setfsuid(0))
	runtime.UnlockOSThread()

	for _, f := range []*os.File{files.Main, files.Wal, files.Shm} {
		info, err := f.Stat()
		testenv.Must(t, err)
		if info.Mode() != 0o660 {
			t.Errorf("%s has mode %04o, want 0660", f.Name(), info.Mode())
		}
	}
}

func TestNewReplicaGetsTheRememberedMode(t *testing.T) {
	file, at := openEmptyTable(t).File, &Location{Dir: t.TempDir()}
	before := Modes{node: new(Shared), at: at}
	before.set(file, 0o600)
	before.remember(file)
	after := Modes{node: new(Shared), at: at}
	options, err := after.CreateOptions(t.Context())
	testenv.Must(t, err)
	if options.FileMode != 0o600 {
		t.Errorf("mode = %04o, want 0600", options.FileMode)
	}
}
