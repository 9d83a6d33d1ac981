package ltxfile

import (
	"io"
	"testing"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// A snapshot of a database that lsnode has made read-only must restore to a writable database.
func TestSnapshotClearsFence(t *testing.T) {
	const pageSize = 512
	h := Header{PageSize: pageSize, Commit: 1, Min: 1, Max: 1, Time: millis}
	f, err := Snapshot(t.Context(), t.TempDir(), h, func(_ uint32, dst []byte) error {
		copy(dst, "SQLite format 3\x00\x02\x00")
		sqlitefile.SetMark(dst, sqlitefile.MarkFenced)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	r, err := NewReader(io.NewSectionReader(f, 0, f.Size()), f.Size())
	if err != nil {
		t.Fatal(err)
	}
	page1 := make([]byte, pageSize)
	if _, err := r.Next(page1); err != nil {
		t.Fatal(err)
	}
	if got := sqlitefile.Mark(page1); got != sqlitefile.MarkWAL {
		t.Errorf("write version is %d, want %d", got, sqlitefile.MarkWAL)
	}
}
