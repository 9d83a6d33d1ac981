package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// errResized means that a segment cannot follow the archived objects, because a restore cannot mix page sizes.
var errResized = errors.New("the page size has changed")

// errPageSizeUnknown means that a segment may have another page size than the archived objects, which cannot be read.
var errPageSizeUnknown = errors.New("cannot read the archive's page size")

// headerTimeout limits the download of an object's header, because commits wait for it and a store retries for minutes.
// A slow store gets more time, judging by how long it took to list the object's folder, so that it causes no snapshot.
func headerTimeout(listing time.Duration) time.Duration {
	return min(5*time.Second+4*listing, time.Minute)
}

// checkPageSize verifies that a segment that ends with the checksum post has the page size of the last archived object.
// If the error wraps [errResized] or [errPageSizeUnknown], the caller must upload a snapshot instead.
func (a *Archiver) checkPageSize(ctx context.Context, s store.Store, d *Database, f ltxBody, post walstream.Checksum) (err error) {
	// A new page size rewrites every page, so only a segment with the entire database is worth the requests.
	if d.pageSize == 0 && f.pages == post {
		d.pageSize, err = a.archivedPageSize(ctx, s, d)
	}
	if err == nil && d.pageSize != 0 && d.pageSize != f.header.PageSize {
		return fmt.Errorf("%w from %d to %d bytes", errResized, d.pageSize, f.header.PageSize)
	}
	return err
}

// archivedPageSize reads the page size from the header of the last archived object.
func (a *Archiver) archivedPageSize(ctx context.Context, s store.Store, d *Database) (uint32, error) {
	a.mu.Lock()
	epoch, end := d.plan.folder, d.plan.archived
	a.mu.Unlock()
	began := time.Now()
	folder, err := restore.NewSource(s, d.name).Folder(ctx, epoch)
	if Unusable(err) || errors.Is(err, store.ErrDenied) || errors.Is(err, store.ErrOffline) {
		return 0, fmt.Errorf("%w: %w", errPageSizeUnknown, err)
	}
	if err != nil { // the first upload of every term needs such requests, so a retry is enough
		return 0, err
	}
	i := slices.IndexFunc(folder.Objects, func(o restore.Object) bool { return o.Max == end.TXID })
	if i < 0 {
		return 0, fmt.Errorf("%w: no object ends at transaction %d", errPageSizeUnknown, end.TXID)
	}
	last := restore.Step{Folder: folder, Object: folder.Objects[i]}
	download, cancel := context.WithTimeout(ctx, headerTimeout(time.Since(began)))
	defer cancel()
	h, _, err := describe(download, s, last, end)
	if err != nil {
		return 0, cmp.Or(ctx.Err(), fmt.Errorf("%w from %s: %w", errPageSizeUnknown, last.Key(), err))
	}
	return h.PageSize, nil
}

// manifestPageSize returns the page size for the manifest of a folder whose first object has the given size. It returns
// zero if the log already has another size, because older versions reject objects that differ from a nonzero size.
func (a *Archiver) manifestPageSize(d *Database, first uint32) uint32 {
	if last, ok := a.cfg.Log.LastHeader(d.name); ok && last.PageSize != first {
		return 0
	}
	return first
}
