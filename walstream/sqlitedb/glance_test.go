package sqlitedb_test

import (
	"errors"
	"os"
	"testing"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

func TestGlanceFindsRowsAndLeavesTheFileWritable(t *testing.T) {
	for _, shared := range []bool{false, true} {
		path := newDatabase(t)
		for _, want := range []bool{true, false} {
			if mark, rowless, err := sqlitedb.Glance(path, shared); mark != sqlitefile.MarkWAL || rowless != want || err != nil {
				t.Errorf("mark %d, rowless: %t, error: %v", mark, rowless, err)
			}
			shell(t, path, "insert into t(v) values(1)")
		}
		db, err := sqlitedb.Open(t.Context(), path, sqlitedb.Options{Shared: shared})
		if err == nil {
			err = errors.Join(db.MarkFile(t.Context(), sqlitefile.MarkFenced), db.Close())
		}
		if err != nil {
			t.Error(err)
		}
	}
}

// The rows may be in the other file, which lies beside the target of a link.
func TestGlanceRefusesADatabaseWithAJournal(t *testing.T) {
	for _, suffix := range []string{"-wal", "-journal"} {
		path := newDatabase(t)
		if err := errors.Join(os.WriteFile(path+suffix, nil, 0o600), os.Symlink(path, path+".link")); err != nil {
			t.Fatal(err)
		}
		if _, rowless, err := sqlitedb.Glance(path+".link", false); rowless || err == nil {
			t.Errorf("%s: rowless: %t, error: %v", suffix, rowless, err)
		}
	}
}
