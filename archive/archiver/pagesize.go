package archiver

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/archive/compose"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/coldstorage"
	"github.com/lsnode/lsnode/walstream"
)

// errResized means that a segment cannot follow the archived objects, because a restore cannot mix page sizes.
var errResized = errors.New("the page size has changed")

// checkPageSize verifies that a segment that ends with the checksum post has the page size of the last archived object.
// If the error wraps [errResized] or [compose.ErrGap], the caller must upload a snapshot instead.
func (a *Archiver) checkPageSize(ctx context.Context, s store.Store, d *Database, f ltxBody, post walstream.Checksum) (err error) {
	// A new page size rewrites every page, so only a segment with the entire database is worth the requests.
	if d.pageSize == 0 && f.pages == post {
		d.pageSize, err = a.archivedPageSize(ctx, s, d)
	}
	switch {
	case Unusable(err) || errors.Is(err, store.ErrDenied) || errors.Is(err, coldstorage.ErrOffline):
		return fmt.Errorf("%w: %w", compose.ErrGap, err)
	case err == nil && d.pageSize != 0 && d.pageSize != f.header.PageSize:
		return fmt.Errorf("%w from %d to %d bytes", errResized, d.pageSize, f.header.PageSize)
	}
	return err
}

// archivedPageSize reads the page size from the header of the last archived object.
func (a *Archiver) archivedPageSize(ctx context.Context, s store.Store, d *Database) (uint32, error) {
	a.mu.Lock()
	epoch, end := d.plan.folder, d.plan.archived
	a.mu.Unlock()
	folder, err := restore.NewSource(s, d.name).Folder(ctx, epoch)
	if err != nil {
		return 0, err
	}
	for _, o := range folder.Objects {
		if o.Max == end.TXID {
			h, _, err := describe(ctx, s, restore.Step{Folder: folder, Object: o}, end)
			if err != nil {
				return 0, fmt.Errorf("read the page size of %s: %w", folder.Key(o.Segment), err)
			}
			return h.PageSize, nil
		}
	}
	return 0, fmt.Errorf("%w: no object ends at transaction %d", restore.ErrMissing, end.TXID)
}

// manifestPageSize returns the page size for the manifest of a folder whose first object has the given size. It returns
// zero if the log already has another size, because older versions reject objects that differ from a nonzero size.
func (a *Archiver) manifestPageSize(d *Database, first uint32) uint32 {
	if last, ok := a.cfg.Log.LastHeader(d.name); ok && last.PageSize != first {
		return 0
	}
	return first
}
