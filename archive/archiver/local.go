package archiver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/internal/ltxstream"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/diskpace"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// pageReader is the type of [Config.ReadCurrent].
type pageReader func(ctx context.Context, db string, after walstream.Position, pageSize, first uint32,
	dst []byte) (count uint32, written []uint32, until walstream.Position, err error)

// localBatch is the number of bytes that a snapshot reads in one read transaction.
const localBatch = diskpace.Window

// fromArchived builds a snapshot at the last archived position.
//
// It reads the local database in short transactions, so the application's checkpoints continue however long the upload
// takes. Only the pages that have changed since that position are downloaded. The position's checksum verifies the
// result.
func (a *Archiver) fromArchived(ctx context.Context, s store.Store, d *Database, replace bool) (*snapshotFile, error) {
	goal := a.archived(d)
	plan, err := a.planAt(ctx, s, d, goal)
	if err != nil {
		return nil, err
	}
	if plan.TXID != goal.TXID {
		return nil, fmt.Errorf("%w: no object ends at transaction %d", restore.ErrMissing, goal.TXID)
	}
	last := plan.Steps[len(plan.Steps)-1]
	// The upload will find this snapshot in place and count it as success, so it must be intact.
	if len(plan.Steps) == 1 && !replace && last.Folder.Folder == a.termFolder(d, s) {
		if err := verifySteps(ctx, s, plan.Steps); err != nil {
			return nil, err
		}
	}
	f, err := a.composeSnapshot(ctx, s, d, goal, last, a.cfg.ReadCurrent)
	if !Unusable(err) {
		return f, err
	}
	if err := verifySteps(ctx, s, plan.Steps); err != nil {
		return nil, err
	}
	a.cfg.Logger.Warn("the local database does not match the archive; building the snapshot from the archive alone",
		"database", d.name, "error", err)
	return a.composeSnapshot(ctx, s, d, goal, last, nil)
}

func (a *Archiver) planAt(ctx context.Context, s store.Store, d *Database, at walstream.Position) (*restore.Plan, error) {
	return restore.NewSource(d.withRecentUploads(s), d.name).Plan(ctx, restore.Target{TXID: at.TXID})
}

// verifyConcurrency is how many objects verifySteps downloads concurrently.
const verifyConcurrency = 8

// verifySteps reads archived objects in full. If one is missing or damaged, the error wraps a [restore.Hole].
func verifySteps(ctx context.Context, s store.Store, steps []restore.Step) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(verifyConcurrency)
	for _, step := range steps {
		group.Go(func() error {
			_, err := restore.ReadStep(ctx, s, step, discardPages)
			return err
		})
	}
	return group.Wait()
}

// discardPages reads an object to its end, which verifies its checksums.
func discardPages(r *ltxfile.Reader) (err error) {
	for page := make([]byte, r.Header().PageSize); err == nil; {
		_, err = r.Next(page)
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// composeSnapshot builds the snapshot at goal, where the archived object last ends. local may be nil.
func (a *Archiver) composeSnapshot(ctx context.Context, s store.Store, d *Database, goal walstream.Position,
	last restore.Step, local pageReader) (*snapshotFile, error) {
	h, c, err := describe(ctx, s, last, goal)
	if err != nil {
		return nil, err
	}
	// These are shared by all passes, because the log may be trimmed during a long upload.
	changed := map[uint32]uint64{} // a bitmap of the pages written after goal, up to seen
	seen, ok := a.cfg.Log.At(d.name, goal.TXID)
	if !ok || seen.TXID != goal.TXID || seen.Checksum != goal.Checksum {
		local = nil
	}
	f, err := ltxstream.Build(ctx, a.cfg.Dir, a.maxStaged, func(ctx context.Context, e *ltxstream.Encoder) error {
		var archived *ltxstream.Archived
		var first, count uint32 // the batch holds count current pages, starting at first
		step := min(localBatch/h.PageSize, h.Commit)
		batch := make([]byte, step*h.PageSize)
		return encodeSnapshot(e, h, func(no uint32) ([]byte, error) {
			if first == 0 || no >= first+step {
				if first, count = no, 0; local != nil {
					// After an error, the archive supplies the whole batch.
					if n, written, until, err := local(ctx, d.name, seen, h.PageSize, no, batch); err == nil {
						for _, no := range written {
							changed[no/64] |= 1 << (no % 64)
						}
						count, seen = n, until
					}
				}
			}
			page := batch[(no-first)*h.PageSize:][:h.PageSize]
			if no < first+count && changed[no/64]&(1<<(no%64)) == 0 {
				return page, nil
			}
			// Each pass needs its own plan, because replaceSnapshot deletes an object between two uploads.
			if archived == nil {
				plan, err := a.planAt(ctx, s, d, goal)
				if err != nil {
					return nil, err
				}
				archived = ltxstream.NewArchived(s, plan.Steps)
			}
			return page, archived.Read(ctx, no, page)
		})
	})
	if err != nil {
		return nil, err
	}
	if f.Pages != goal.Checksum {
		return nil, errors.Join(fmt.Errorf("%w: the content at %s has checksum %s", restore.ErrDamaged, goal, f.Pages), f.Close())
	}
	return &snapshotFile{File: f, contents: c}, nil
}

// describe returns the header and the metadata of the snapshot at goal, where the archived object last ends.
func describe(ctx context.Context, s store.Store, last restore.Step,
	goal walstream.Position) (h ltxfile.Header, c layout.Contents, err error) {
	r, o, err := s.Get(ctx, last.Key(), 0, ltxfile.HeaderSize)
	if err != nil {
		return h, c, err
	}
	b, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return h, c, err
	}
	if h, err = ltxfile.ParseHeader(b); err != nil {
		return h, c, err
	}
	if c = (layout.Contents{Epoch: goal.Epoch, Time: h.Time}); !layout.Lost(o.Meta) {
		c, err = layout.ParseContents(o.Meta)
	}
	h.Min, h.Max, h.Time = 1, goal.TXID, c.Time
	c.Pre, c.Post, c.First, c.Dated = 0, goal.Checksum, time.Time{}, false
	return h, c, err
}

// encodeSnapshot encodes a whole database. It clears lsnode's read-only flag, so that a restored database is writable.
func encodeSnapshot(e *ltxstream.Encoder, h ltxfile.Header, read func(no uint32) ([]byte, error)) error {
	err := e.Begin(h)
	for no := uint32(1); no <= h.Commit && no != 0 && err == nil; no++ {
		if no == sqlitefile.LockBytePage(h.PageSize) {
			continue
		}
		var page []byte
		if page, err = read(no); err != nil {
			break
		}
		if no == 1 {
			if db, err := sqlitefile.ParseDBHeader(page); err == nil && db.WriteVersion == sqlitefile.MarkFenced {
				sqlitefile.Normalise(page)
			}
		}
		err = e.Page(no, page)
	}
	return err
}
