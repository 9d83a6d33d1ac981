package archiver

import (
	"context"
	"io"
	"testing"

	"github.com/lsnode/lsnode/archive/internal/ltxstream"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Other tools, such as Litestream, restore a snapshot's pages as they are.
func TestSnapshotOfAFencedDatabaseIsWritable(t *testing.T) {
	t.Parallel()
	h := ltxfile.Header{PageSize: testPageSize, Commit: 1, Min: 1, Max: 1, Time: now()}
	f, err := ltxstream.Build(t.Context(), t.TempDir(), 1<<20, func(_ context.Context, e *ltxstream.Encoder) error {
		return encodeSnapshot(e, h, func(uint32) ([]byte, error) {
			page := make([]byte, testPageSize)
			copy(page, "SQLite format 3\x00\x02\x00")
			sqlitefile.SetMark(page, sqlitefile.MarkFenced)
			return page, nil
		})
	})
	testenv.Must(t, err)
	defer f.Close()

	r, err := ltxfile.NewReader(io.NewSectionReader(f, 0, f.Size()), f.Size())
	testenv.Must(t, err)
	page := make([]byte, testPageSize)
	_, err = r.Next(page)
	testenv.Must(t, err)
	if got := sqlitefile.Mark(page); got != sqlitefile.MarkWAL {
		t.Errorf("the write version is %d, want %d", got, sqlitefile.MarkWAL)
	}
}
