package restore_test

import (
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
)

// No crash may leave the old database without its WAL, or the new database with the old WAL.
func TestFileFsyncsEachStepOfAReplacement(t *testing.T) {
	st, _, plan := smallArchive(t)
	const temp = ".lsnode-restore-db-#"
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		path := filepath.Join(dir, "db")
		write(t, path, "old")
		write(t, path+"-wal", "old")
		return func() error {
			_, err := restore.File(t.Context(), st, plan, path, restore.FileOptions{Force: true})
			return err
		}
	}, temp, ". ["+temp+" db-wal]", ". ["+temp+"]", ". [db]")
}
