package archivetest

import (
	"context"

	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Snapshot builds an LTX file that holds an entire database. It calls the read callback for each page, except
// SQLite's lock-byte page. A large snapshot spills to a temporary file in dir.
func Snapshot(ctx context.Context, dir string, h ltxfile.Header, read func(no uint32, dst []byte) error) (*ltxfile.File, error) {
	pages := func(yield func(walstream.Page, error) bool) {
		data := make([]byte, h.PageSize)
		for no := uint32(1); no <= h.Commit; no++ {
			if no != sqlitefile.LockBytePage(h.PageSize) && !yield(walstream.Page{No: no, Data: data}, read(no, data)) {
				return
			}
		}
	}
	c := ltxfile.NewCollector(dir)
	defer c.Close()
	if err := c.Add(&walstream.Txn{Header: walstream.Header{PageSize: h.PageSize, PageCount: h.Commit}, Pages: pages}); err != nil {
		return nil, err
	}
	return c.Build(ctx, h, nil)
}
