package consensus

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"golang.org/x/sys/unix"
)

// As the Raft log grows, at least reserveBytes of disk space stay allocated beyond the end of its file.
func TestLogKeepsAReserve(t *testing.T) {
	dir := t.TempDir()
	store, err := openStore(dir, false)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	log := reservedLog{store, filepath.Join(dir, logFile)}
	if err := reserve(log.path); errors.Is(err, unix.EOPNOTSUPP) {
		testenv.Missing(t, testenv.Kernel, "needs a file system that allocates space in advance")
	}
	for index := range uint64(4) {
		if err := log.StoreLog(&raft.Log{Index: index + 1, Data: make([]byte, reserveBytes/2)}); err != nil {
			t.Fatal(err)
		}
		var st unix.Stat_t
		if err := unix.Stat(log.path, &st); err != nil || st.Blocks*512 < st.Size+reserveBytes {
			t.Fatalf("%d bytes are allocated for a file of %d: %v", st.Blocks*512, st.Size, err)
		}
	}
}
