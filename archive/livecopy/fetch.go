package livecopy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// fetchedPrefix is the name prefix of temporary files with downloaded pages.
const fetchedPrefix = "fetched-"

// The fetched type holds database pages downloaded from the archive. They are in a temporary file, each at the
// same offset as in the database.
type fetched struct {
	restore.Result
	file    *os.File
	allSums *restore.PageSums // checksums of all pages for a full restore; nil for an incremental plan
	// changed lists the numbers of the downloaded pages in ascending order. It is not used if the entire
	// database was downloaded.
	changed []uint32
}

// fetch downloads the pages of a restore plan into a temporary file in dir. The caller must close the
// result.
func fetch(ctx context.Context, trail *restore.Trail, plan *restore.Plan, dir string,
	progress func(restore.Progress)) (_ *fetched, err error) {
	f := &fetched{}
	if f.file, err = os.CreateTemp(dir, fetchedPrefix+"*"); err != nil {
		return nil, fmt.Errorf("create temporary file for pages: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.close())
		}
	}()
	options := restore.Options{Progress: progress}
	if plan.After == 0 {
		f.allSums = &restore.PageSums{}
		options.Sums = f.allSums.Set
	} else {
		var mu sync.Mutex
		options.Sums = func(no uint32, _ walstream.Checksum) {
			mu.Lock()
			defer mu.Unlock()
			f.changed = append(f.changed, no)
		}
	}
	if f.Result, err = trail.Write(ctx, plan, f.file, options); err != nil {
		return nil, err
	}
	slices.Sort(f.changed)
	return f, nil
}

// close closes the temporary file and removes it. If the file was renamed to become the replica, it is left
// in place.
func (f *fetched) close() error {
	err := f.file.Close()
	if errors.Is(err, fs.ErrClosed) {
		err = nil
	}
	if rerr := os.Remove(f.file.Name()); !errors.Is(rerr, fs.ErrNotExist) {
		err = errors.Join(err, rerr)
	}
	return err
}

// txn turns the downloaded pages into one transaction that updates the replica. If the entire database was
// downloaded, pages that the replica already has are left out.
func (f *fetched) txn(from walstream.Position, table *pagesum.Table) (*walstream.Txn, error) {
	pages := f.changed
	if f.allSums != nil {
		pages = f.allSums.Differ(table)
	}
	t := &walstream.Txn{
		Header: walstream.Header{Kind: walstream.KindPages, PageSize: f.PageSize, PageCount: f.Pages, Time: f.Time, Pre: from,
			Post: f.Position},
		Pages: f.walk(pages),
	}
	if t.Post.Checksum != 0 || f.PageSize != table.PageSize() {
		return t, nil
	}
	// The archive recorded no database checksum, as with Litestream. Compute it from the replica's page
	// checksums and the new pages.
	u := table.Begin(f.Pages, nil)
	for p, err := range t.Pages {
		if err != nil {
			return nil, err
		}
		u.Set(p.No, pagesum.Page(p.No, p.Data))
	}
	t.Post.Checksum = u.Checksum()
	return t, nil
}

// walk returns an iterator that reads the given pages from the file.
func (f *fetched) walk(pages []uint32) walstream.Pages {
	return func(yield func(walstream.Page, error) bool) {
		buf := make([]byte, f.PageSize)
		for _, no := range pages {
			if no > f.Pages {
				return
			}
			if _, err := f.file.ReadAt(buf, int64(no-1)*int64(f.PageSize)); err != nil {
				yield(walstream.Page{}, fmt.Errorf("read fetched page %d: %w", no, err))
				return
			}
			if !yield(walstream.Page{No: no, Data: buf}, nil) {
				return
			}
		}
	}
}
