package dbtest

import (
	"os"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Unseal removes the salts and the checksum of one WAL frame, as SQLite up to 3.49 can. The page size must be the default.
func Unseal(t *testing.T, path string, frame uint32) {
	t.Helper()
	wal, err := os.OpenFile(path+"-wal", os.O_WRONLY, 0)
	testenv.Must(t, err)
	defer wal.Close()
	_, err = wal.WriteAt(make([]byte, 16), sqlitefile.FrameOffset(frame, 4096)+8)
	testenv.Must(t, err)
}
